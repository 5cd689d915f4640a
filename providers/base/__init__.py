"""The base classes and inputs of all providers, and what the providers remember between Pulumi's calls."""
