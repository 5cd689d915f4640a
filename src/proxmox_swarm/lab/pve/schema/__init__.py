"""The official Proxmox VE API schema, against which requests and answers are checked."""
