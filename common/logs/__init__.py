"""The server's log: formats, files and levels."""
