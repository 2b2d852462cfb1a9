"""Snapshots of the server.

``server_snapshots`` saves and restores all stored data. ``schedule`` takes automatic snapshots and sends them to a
``target``: a directory or an S3 bucket (``s3``). ``own`` is the snapshot that a single Raft node takes for itself.
``reader`` reads a snapshot offline with the unseal keys.
"""
