"""Pulumi components: which resources a cluster has, and their order."""
