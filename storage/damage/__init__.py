"""Finds and repairs damage in a store's files: the checks of a running server, self-healing, and offline repair.

The formats have their own checksums, and ``raft/`` has the rules for a damaged voter. Findings go to ``health.py``.
"""
