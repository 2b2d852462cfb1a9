"""The Raft log: ``raft_log`` in memory, with entries encoded by ``commands``, backed by the write-ahead log ``wal``,
whose files have the format in ``segment`` and are accessed through ``disk``. ``scrub`` verifies them while they are in
use."""
