"""What the ``enroll`` commands do."""
