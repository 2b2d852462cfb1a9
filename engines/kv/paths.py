"""Helpers to validate the paths of secrets and to list folders recursively."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from ...common.errors import InvalidRequest


def is_secret(path: str) -> bool:
    """Return whether ``path`` can name a secret, meaning that it is not empty and does not end in a slash."""
    return path[-1:] not in ("", "/")


def check_writable(path: str) -> None:
    """Raise InvalidRequest if ``path`` names a folder rather than a secret."""
    if not is_secret(path):
        raise InvalidRequest("cannot write to a path ending in '/'")


def folder_prefix(path: str) -> str:
    """Return the folder ``path`` as a key prefix with a trailing slash, or an empty string for the root folder."""
    return path if path[-1:] in ("", "/") else path + "/"


async def scan(children: Callable[[str], Awaitable[list[str]]], top: str) -> list[str]:
    """List all secrets below ``top``, relative to it. The secrets of a folder come before those of its subfolders.

    ``children`` lists one folder, which it gets as a prefix.
    """
    secret_paths: list[str] = []
    folders = [""]
    while folders:
        current_folder = folders.pop()
        for name in await children(top + current_folder):
            (folders if name.endswith("/") else secret_paths).append(current_folder + name)
        await asyncio.sleep(0)  # let other requests run
    return secret_paths
