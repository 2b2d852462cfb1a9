"""The SQLite file in which both ``sqlite`` and ``raft`` storage keep their entries."""
