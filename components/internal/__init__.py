"""Private parts of the components. The public modules are in the parent package."""
