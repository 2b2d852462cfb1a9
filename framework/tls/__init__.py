"""Helpers for X.509 certificates and for verifying TLS peers."""
