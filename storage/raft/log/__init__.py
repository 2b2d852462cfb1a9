"""The Raft log, in memory and in a write-ahead log on disk."""
