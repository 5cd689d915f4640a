"""Managers and raft: what a majority can spare, promotion, demotion, change of leader."""
