"""Checks and repairs the files of a stopped server with ``raft`` or ``sqlite`` storage.

``check`` reports what is damaged, and changes nothing. Nothing in this package decrypts entries.
"""
