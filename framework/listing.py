"""Helpers that build responses to LIST requests."""

from typing import Any

from ..common.errors import existing
from .messages import Request
from .params import PageParams
from .storage import Physical, ReadView


async def list_response(req: Request, folder: str, p: PageParams) -> dict[str, Any]:
    """List the names of the entries in a folder. Raises NotFound if it is empty."""
    return {"keys": existing(await req.storage.list(folder, p.after, max(p.limit, 0)))}


async def recursive_list_response(req: Request, folder: str, p: PageParams) -> dict[str, Any]:
    """Like ``list_response``, but recursive, for names that can contain slashes."""
    names = sorted(key.removeprefix(folder) for key in await list_recursive(req.storage, folder))
    remaining = existing([name for name in names if name > p.after])
    return {"keys": remaining[: p.limit] if p.limit > 0 else remaining}


async def list_recursive(view: ReadView | Physical, prefix: str, limit: int = 0) -> list[str]:
    """Return the keys under ``prefix`` recursively, at most ``limit`` of them unless that is 0."""
    keys: list[str] = []
    folders = [prefix]
    while folders:
        folder = folders.pop()
        for name in await view.list(folder, "", limit):
            if name.endswith("/"):
                folders.append(folder + name)
            else:
                keys.append(folder + name)
                if limit and len(keys) >= limit:
                    return keys
    return keys
