"""Errors in the log."""


def format_error(error: Exception) -> str:
    """Format an error for the log, without the errno prefix that Python adds to an OSError."""
    if isinstance(error, OSError) and error.strerror:
        name = error.filename2 or error.filename  # filename2 is the target of a rename
        return f"{name}: {error.strerror}" if name else error.strerror
    return str(error)
