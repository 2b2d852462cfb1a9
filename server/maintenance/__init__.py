"""Maintenance of a running server: snapshots, storage verification and repair, and declarative configuration."""
