"""Monitoring: the server's metrics, traces and profiles."""
