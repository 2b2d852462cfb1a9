"""Revokes the batch tokens of a disabled auth mount, which are not stored, and their leases.

A batch token records the *generation* of its mount, and is rejected once that has changed. The record outlives the
mount, because nothing shows when the last of its tokens expires.

    sys/token/mount-generation/<accessor>    a random value; absent until the mount is disabled

The value can be followed by a space and the key of a lease parent, whose batch token stays valid.
"""

from collections.abc import AsyncIterator
from typing import Final

from ....framework.storage import ReadView, View
from ....framework.toolkit.intact_reads import get_intact
from ...mounts.layout import ROOT, Namespace
from .entry import MOUNT, MOUNT_GENERATION, TokenEntry, random_id
from .lease_parents import is_lease_parent, own_lease_parent

FOLDER: Final = "sys/token/mount-generation/"
_PAGE_SIZE: Final = 200


def new_generation(spared: str = "") -> bytes:
    return f"{random_id(12)} {spared}".encode()


async def with_current_generation(view: ReadView, token: TokenEntry) -> TokenEntry:
    """Record the generation in a new batch token from a login."""
    current, _ = _parse(await view.get(_key_for(token)))
    return token._replace(extensions={**token.extensions, MOUNT_GENERATION: current}) if current else token


async def is_revoked(view: ReadView, token: TokenEntry) -> bool:
    """Return whether the mount of a batch token from a login has been disabled since."""
    current, spared = _parse(await view.get(_key_for(token)))
    return token.extensions.get(MOUNT_GENERATION, "") != current and own_lease_parent(token).key != spared


def begin_revocation(view: View, prefix: str, accessor: str, caller: TokenEntry | None) -> None:
    """Reject a mount's batch tokens except the caller's, with which Terraform continues to destroy other resources."""
    is_from_mount = caller is not None and caller.extensions.get(MOUNT) == accessor
    view.put(
        prefix + FOLDER + accessor, new_generation(own_lease_parent(caller).key if caller and is_from_mount else "")
    )


async def repeat_revocation(view: View, prefix: str, accessor: str) -> str:
    """Also reject the tokens that were issued after ``begin_revocation``. Return the lease parent that it spared."""
    _, spared = _parse(await get_intact(view, prefix + FOLDER + accessor))
    view.put(prefix + FOLDER + accessor, new_generation(spared))
    return spared


async def lease_parent_keys(view: ReadView, prefix: str) -> AsyncIterator[str]:
    """Yield the keys of a namespace's lease parents, which sort before all other tokens."""
    after = ""
    while keys := [key for key in await view.list(f"{prefix}sys/token/id/", after, _PAGE_SIZE) if is_lease_parent(key)]:
        for after in keys:
            yield after


def _key_for(token: TokenEntry) -> str:
    return f"{Namespace(token.namespace or ROOT.id, '').prefix}{FOLDER}{token.extensions[MOUNT]}"


def _parse(raw: bytes | None) -> tuple[str, str]:
    generation, _, spared = (raw or b"").decode().partition(" ")
    return generation, spared
