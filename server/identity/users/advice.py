"""Keeps the lookups for a revocation's report from preventing the revocation."""

from collections.abc import Iterator
from contextlib import contextmanager

from ....common.errors import CaveauError, Conflict, Unavailable


@contextmanager
def advice(warnings: list[str], subject: str) -> Iterator[None]:
    """If the block fails, add a warning that ``subject`` is unknown, and continue. The block must write nothing.

    The warning does not quote the error, which may name something that the caller may not see.
    """
    try:
        yield
    except Conflict, Unavailable:  # The request runs again, or this node could not commit it either.
        raise
    except CaveauError:
        warnings.append(f"The server could not determine {subject}. Run: caveau status")
