"""Checks the snapshot for ``-restore``, and reads the address of the server that it came from."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

from ...framework.errors import CaveauError
from ...framework.host.paths import exists
from ..errors import CommandError
from .endpoint import Endpoint
from .external_certificate import certified_names
from .site import LOCAL_NAMES, Site, authority, load_config

if TYPE_CHECKING:
    from ...framework.storage import ReadView


class SavedAddress(NamedTuple):
    """``is_stored`` is false if the snapshot has no public address, and this one was inferred."""

    endpoint: Endpoint
    names: tuple[str, ...]
    is_stored: bool


def inspect(site: Site, snapshot: Path, *, allow_incomplete: bool) -> SavedAddress | None:
    """Raise CommandError if the unseal key does not open the snapshot, or if the server would reject it as incomplete.

    This must happen before any data is moved aside. It must also happen before the server first starts, because the
    server cannot switch to another key afterwards.
    """
    from ...framework.toolkit.intact_reads import IntactView
    from ...server.maintenance.snapshots.reader import open_snapshot
    from ...server.process.parts import make_seal
    from ...storage.snapshots.archive import incomplete_reason
    from ...storage.store import Store

    async def read() -> tuple[str, SavedAddress | None]:
        async with open_snapshot(snapshot) as reader:
            await reader.unseal(await asyncio.to_thread(lambda: make_seal(load_config(site))), ())
            view = IntactView(Store(reader.state, reader.barrier))
            return incomplete_reason(reader.meta), await _read_address(view, site.port)

    try:
        incomplete, address = asyncio.run(read())
    except CaveauError as error:
        if not exists(site.data):
            site.unseal_key.unlink()  # the next setup asks for it again
        raise CommandError(f"{snapshot} cannot be decrypted with this unseal key: {error}", 1) from None
    if incomplete and not allow_incomplete:
        raise CommandError(f"{snapshot}: {incomplete}. Restore a complete snapshot, or add -allow-incomplete.", 1)
    return address


async def _read_address(view: ReadView, port: int) -> SavedAddress | None:
    """Return the stored address. Without one, infer it from the passkey origin or the server's latest certificate."""
    from ...server.config.public_address import ADDRESS_KEY, PublicAddress
    from ...server.identity.passkey_records import CONFIG_NAME, PasskeyStore
    from ...server.mounts.layout import ROOT
    from ...server.process.certificates.mount import STORAGE_PREFIX
    from ...server.process.certificates.pair import CertificatePair

    if raw := await view.get(ADDRESS_KEY):
        stored = PublicAddress.load(raw)
        return SavedAddress(Endpoint.from_metadata(stored.url, stored.metadata, port), stored.names, is_stored=True)
    pems = [pem for name in await view.list(STORAGE_PREFIX) if (pem := await view.get(STORAGE_PREFIX + name))]
    latest = max(pems, key=lambda pem: CertificatePair(pem).certificate.not_valid_before_utc, default=b"")
    names = tuple(name for name in certified_names(latest) if name not in LOCAL_NAMES)
    party = await PasskeyStore(ROOT.prefix).config.get(view, CONFIG_NAME)
    urls = [origin for origin in (party.origins if party else ()) if urlsplit(origin).hostname not in LOCAL_NAMES]
    urls += [f"https://{authority(name, port)}" for name in names]
    return SavedAddress(Endpoint.from_metadata(urls[0], {}, port), names, is_stored=False) if urls else None
