"""Approvals, which Vault calls control groups."""
