"""Clients for other services: HTTP, the Kubernetes API, LDAP and PostgreSQL."""
