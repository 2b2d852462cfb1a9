"""Translates between HTTP and the core."""
