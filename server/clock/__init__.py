"""The server's clock, which notices when the system time jumps, and remembers the time across restarts."""
