"""The checks that run before any resource is registered. ``stages`` has their order."""
