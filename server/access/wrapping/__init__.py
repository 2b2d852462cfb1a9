"""Response wrapping, and the one-time links that are built on it."""
