"""The Pulumi CLI run on a stack: what is done before, how it is shown, what a killed run leaves behind."""
