"""A guard for modules that use undocumented library internals, which any release may change.

Each such module imports and exercises them in a ``with needs(...)`` block at import time. An incompatible release is
therefore rejected at startup, instead of failing at the first request.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from ..errors import CaveauError


@contextmanager
def needs(library: str, part: str) -> Iterator[None]:
    """Wrap the code that imports and tests ``part`` of ``library``. Raises CaveauError if it fails in any way.

    This costs nothing on success, because versions are looked up only for the error message.
    """
    try:
        yield
    except Exception as error:
        from importlib.metadata import version  # these are needed only for this message

        from .install_command import declared_requirements, install_command

        requirement = next((line for line in declared_requirements() if line.startswith(library)), library)
        raise CaveauError(
            f"{library} {version(library)} is installed, but Caveau cannot use {part} of this release"
            f" ({type(error).__name__}: {error}). Install one that works: {install_command([requirement])}"
        ) from error
