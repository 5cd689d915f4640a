"""What each command does, without argument parsing. Progress and questions go through callbacks."""
