"""The Docker engine of a node: reached over SSH, asked, asked again, and what may go wrong."""
