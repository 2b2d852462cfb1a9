"""Optional packages: the extras in ``pyproject.toml``."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from .errors import InvalidRequest


class MissingExtra(InvalidRequest):
    """A feature was used whose packages are not installed."""


@contextmanager
def extra(name: str, user: str) -> Iterator[None]:
    """Wrap the imports of the extra ``name``, and raise MissingExtra if they fail. ``user`` is the feature that needs
    it.
    """
    try:
        yield
    except ImportError as error:
        raise MissingExtra(f"{user} needs packages that are not installed: pip install 'caveau[{name}]'") from error
