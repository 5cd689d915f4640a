"""The machines that nodes run on. ``base.Machine`` is the interface, and ``kinds`` picks the class for a node."""
