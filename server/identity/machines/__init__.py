"""Machines: hosts and Kubernetes service accounts, with their join codes, manifests and reports."""
