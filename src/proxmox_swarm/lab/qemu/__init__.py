"""The lab with real VMs: one QEMU process for each VM, booted from a stock Debian cloud image.

`stock_image` is the image, `repository` has the packages that a node installs, and `machines` runs the VMs.
"""
