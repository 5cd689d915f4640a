"""Generate CI workflows, and post plans as pull request comments."""
