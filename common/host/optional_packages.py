"""Reports missing optional packages (the extras in ``pyproject.toml``) with the command that installs them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from ..errors import InvalidRequest


class MissingExtra(InvalidRequest):
    """A feature was used whose packages are not installed."""


@contextmanager
def extra(name: str, feature: str) -> Iterator[None]:
    """Wrap the imports of the extra ``name``, and raise MissingExtra if they fail.

    ``feature`` names what needs the extra. It is the subject of the error message.
    """
    try:
        yield
    except ImportError as error:
        from .install_command import declared_requirements, install_command  # only needed for this message

        command = install_command(declared_requirements(name))
        raise MissingExtra(
            f"{feature} requires packages that are not installed. Install them with: {command}"
        ) from error
