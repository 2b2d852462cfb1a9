"""Combines the routes of the other modules into the Azure engine."""

from .static_credentials import StaticCredentialRoutes


class Azure(StaticCredentialRoutes):
    """Generate Azure service principals, and client secrets for existing applications.

    They are deleted when their lease expires or is revoked.
    """
