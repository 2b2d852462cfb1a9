"""Snapshots of the server.

``server_snapshots`` saves all stored data, and ``restore`` replaces it. ``schedule`` holds the schedules. Each has a
``runner``, which sends snapshots to a ``target``, a directory or an S3 bucket (``s3``), and a ``ledger`` of the files
that ``retention`` may delete. ``own`` is the snapshot that a single Raft node takes for itself.
``undo`` saves what a restore replaces, and ``local_copies`` deletes such copies. ``hold`` keeps a restored copy from
acting while its original runs. ``reader`` reads a snapshot offline with the unseal keys.
"""
