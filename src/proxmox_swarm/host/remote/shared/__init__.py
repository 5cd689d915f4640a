"""Code that remote programs share. The modules that a program imports are sent with it."""
