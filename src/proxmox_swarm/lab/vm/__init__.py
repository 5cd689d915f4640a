"""One virtual machine with a kernel of its own, in which the lab's nodes run: for what this machine's kernel lacks.

Docker's routing mesh and service addresses need IPVS, an encrypted overlay needs ESP. The rest of the lab stays outside.
"""
