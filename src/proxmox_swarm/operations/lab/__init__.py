"""The embedded lab as the commands use it: started, entered, stopped."""
