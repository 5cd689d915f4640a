"""Backups of the services' data. The Docker stack `backup` makes them; this package reads and restores them."""
