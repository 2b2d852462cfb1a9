"""Audit log analysis: which clients have read a secret, and which requests were anomalous."""
