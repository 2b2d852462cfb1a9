"""Replicated storage with Raft. Section numbers refer to the `Raft paper <https://raft.github.io/raft.pdf>`_, or where
noted to the `dissertation <https://github.com/ongardie/dissertation>`_.

- ``consensus``: the algorithm, without I/O. Start with ``consensus.raft``.
- ``log``: the entries, the term and the vote, in a write-ahead log.
- ``state_machine``: the key-value data that results from the log, in SQLite.
- ``transport``: the messages, their wire format, and mutual TLS.

``node_loop`` runs the algorithm on the event loop, with ``group_commit`` for writes and ``node_storage`` for the disk.
``supervisor`` starts that loop, and restarts it after a failure. The rest of Caveau uses a node through ``driver`` and
the types in ``interface``, or as a physical ``store``. ``restore`` replicates a saved snapshot, ``quarantine`` sets
damaged files aside, and ``repair`` works on a stopped node.
"""
