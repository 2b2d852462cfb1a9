"""The server process: startup, signals, dev mode, workers and listener certificates."""
