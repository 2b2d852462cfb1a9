"""The error that all readers of old data raise."""


class Unreadable(Exception):
    """The old data cannot be read. The message explains the cause and the remedy."""
