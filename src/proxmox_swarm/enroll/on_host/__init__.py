"""The script that runs on a host. It needs only the standard library of Python 3.9."""
