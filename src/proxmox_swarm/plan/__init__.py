"""What ``up`` would do, for whoever reviews a change: read out of Pulumi's preview, told worst first."""
