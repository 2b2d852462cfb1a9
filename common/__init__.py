"""Plumbing that any program needs.

These modules can be imported with the standard library alone, so the single-file client includes all of them.
"""
