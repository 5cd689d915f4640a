"""Disaster recovery: back up the raft state, restore a backup, or continue from one surviving manager."""
