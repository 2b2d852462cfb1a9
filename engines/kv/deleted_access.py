"""Decides which deleted secrets a caller may use. A grant does not cover what was deleted before it existed."""

from math import inf

from ...common.errors import PermissionDenied
from ...framework.messages import Caller
from ...framework.storage import ReadView
from ...framework.toolkit.intact_reads import IntactView
from . import recycle_bin
from .recycle_bin import LATEST_PREFIX, Retained

type Capabilities = tuple[tuple[str, str], ...]
"""The capabilities that an action needs, each with the path segment that precedes the name of the secret."""

READ: Capabilities = (("read", "deleted/"), ("read", "metadata/"))
RESTORE: Capabilities = (("update", "restore/"), ("create", "data/"))
PURGE: Capabilities = (("delete", "deleted/"), ("delete", "metadata/"))
DESTROY: Capabilities = (("update", "destroy/"),)
MOVE: Capabilities = (*RESTORE, *PURGE, ("read", "data/"))


def predates_grant(retained: Retained, caller: Caller, needed: Capabilities) -> bool:
    """Return whether the caller has one of the capabilities only through a grant that is newer than the deletion."""
    return not retained.is_partial and any(
        caller.needs_grant_after(retained.deleted_at, op, endpoint + retained.path) for op, endpoint in needed
    )


def denial(path: str) -> PermissionDenied:
    return PermissionDenied(f"permission denied: {path} was deleted before you were granted access to it")


async def is_visible(storage: ReadView, path: str, caller: Caller) -> bool:
    """Return whether the caller may know of the secret that was deleted last at a path."""
    if not caller.may("read", LATEST_PREFIX + path):
        return False
    retained = await recycle_bin.latest(IntactView(storage), path)
    return retained is None or not predates_grant(retained, caller, READ)


async def visible_keys(storage: ReadView, folder: str, after: str, limit: int, caller: Caller) -> list[str]:
    """List a folder of the recycle bin. A limit of 0 means none."""
    if not caller.needs_grant_after(-inf, "list", LATEST_PREFIX + folder):  # a policy allows the whole list
        return await storage.list(LATEST_PREFIX + folder, after, limit)
    keys = list[str]()
    for key in await storage.list(LATEST_PREFIX + folder, after):
        if await _leads_to_visible(storage, folder + key, caller):
            keys.append(key)
            if len(keys) == limit:
                break
    return keys


async def is_visible_folder(storage: ReadView, folder: str, caller: Caller) -> bool:
    may_list = caller.may("list", LATEST_PREFIX + folder) and caller.may("list", f"metadata/{folder}")
    return may_list and await _leads_to_visible(storage, folder, caller)


async def _leads_to_visible(storage: ReadView, path: str, caller: Caller) -> bool:
    if not path.endswith("/"):
        return await is_visible(storage, path, caller)
    async for inner in recycle_bin.paths_in(storage, path):
        if await is_visible(storage, inner, caller):
            return True
    return False
