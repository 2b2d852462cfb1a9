"""Vault's API for entities, aliases and groups."""
