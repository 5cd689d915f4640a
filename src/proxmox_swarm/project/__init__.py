"""A Pulumi project folder: creating one, and reading what it declares and what it has deployed."""
