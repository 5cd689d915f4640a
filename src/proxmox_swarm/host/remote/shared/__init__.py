"""What remote programs have in common. All of it is sent along with a program that imports any of it."""
