"""The replicated state machine: the key-value data that results from applying the log."""
