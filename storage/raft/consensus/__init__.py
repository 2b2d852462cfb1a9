"""The Raft algorithm for one node, without I/O."""
