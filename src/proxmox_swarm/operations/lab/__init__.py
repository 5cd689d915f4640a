"""Start, enter and stop the lab. No other production code imports the lab."""
