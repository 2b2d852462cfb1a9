"""A guard for modules that use undocumented library internals, which any release may change.

Each such module imports and exercises them in a ``with needs(...)`` block at import time. An incompatible release is
therefore rejected at startup, instead of failing at the first request.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from importlib.metadata import requires, version

from .errors import CaveauError


@contextmanager
def needs(library: str, part: str) -> Iterator[None]:
    """Wrap the code that imports and tests ``part`` of ``library``. Raises CaveauError if it fails in any way.

    This costs nothing on success, because versions are looked up only for the error message.
    """
    try:
        yield
    except Exception as error:
        raise CaveauError(
            f"{library} {version(library)} is installed, but Caveau cannot use {part} of this release"
            f" ({type(error).__name__}: {error}). Install one that works: pip install '{_requirement(library)}'"
        ) from error


def _requirement(library: str) -> str:
    """Return Caveau's version requirement for ``library``, as in ``pyproject.toml``."""
    requirements = (requirement.partition(";")[0].strip() for requirement in requires("caveau") or ())
    return next((requirement for requirement in requirements if requirement.startswith(library)), library)
