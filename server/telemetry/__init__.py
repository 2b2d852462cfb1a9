"""Monitoring: the server's log, metrics, traces and profiles."""
