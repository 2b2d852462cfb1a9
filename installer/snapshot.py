"""Checks the snapshot for ``-restore``, reads the address of the server that it came from, and builds the data."""

import asyncio
import errno
import json
import os
import pwd
import shutil
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

from ..cli.errors import CommandError
from ..cli.service_environment import service_environment
from ..common.errors import CaveauError
from ..common.host.files import replace_durably
from ..common.host.paths import exists, list_directory
from ..storage import unfinished_restore
from . import configuration, daily_snapshot, own_files
from .endpoint import Endpoint
from .external_certificate import certified_names
from .site import LOCAL_NAMES, SERVICE_USER, Site, authority, load_config

if TYPE_CHECKING:
    from ..framework.storage import ReadView
    from ..server.config.model import StorageConfig
    from ..storage.seals.group import ServerSeal

_WORK_MARKER = "created-by-caveau-setup"


class SavedAddress(NamedTuple):
    """``is_stored`` is false if the snapshot has no public address, and this one was inferred."""

    endpoint: Endpoint
    names: tuple[str, ...]
    is_stored: bool


def inspect(site: Site, snapshot: Path, key: str, *, allow_incomplete: bool) -> SavedAddress | None:
    """Raise CommandError if the unseal key does not open the snapshot, or if the server would reject it as incomplete.

    ``key`` stands in for a missing key file. This changes nothing, and needs no configuration file.
    """
    from ..framework.toolkit.intact_reads import IntactView
    from ..server.snapshots.reader import open_snapshot
    from ..storage.snapshot_file import incomplete_reason
    from ..storage.transactions.store import Store

    async def read() -> tuple[str, SavedAddress | None]:
        async with open_snapshot(snapshot) as reader:
            try:
                await reader.unseal(await asyncio.to_thread(make_seal, site, key), ())
            except CaveauError as error:
                if not (key or exists(site.unseal_key)):
                    problem = f"{snapshot} cannot be decrypted with the seal in {site.config_file}: {error}"
                    raise CommandError(problem, 1) from None
                name = "this unseal key" if key else str(site.unseal_key)
                advice = "" if key else f"\nFor another key, stop the server, and move aside that file and {site.data}."
                raise CommandError(f"{snapshot} cannot be decrypted with {name}: {error}{advice}", 1) from None
            view = IntactView(Store(reader.state, reader.barrier))
            return incomplete_reason(reader.meta), await read_address(view, site.port)

    try:
        incomplete, address = asyncio.run(read())
    except CaveauError as error:
        raise CommandError(f"{snapshot} cannot be read: {error}", 1) from None
    if incomplete and not allow_incomplete:
        raise CommandError(f"{snapshot}: {incomplete}. Restore a complete snapshot, or add -allow-incomplete.", 1)
    return address


def find_newest(site: Site) -> Path | None:
    """Return the newest of the scheduled snapshots and the node's own. Raises OSError."""
    from ..storage.location import Location

    files = [*list_directory(site.snapshots, "*.snap"), *Location(site.data, is_raft=True).own_snapshots()]
    return max(files, key=lambda file: file.stat().st_mtime, default=None)


@asynccontextmanager
async def decrypted(site: Site, snapshot: Path) -> AsyncIterator[ReadView]:
    """Open a snapshot with the server's seal. Raises CaveauError and OSError."""
    from ..framework.toolkit.intact_reads import IntactView
    from ..server.snapshots.reader import open_snapshot
    from ..storage.transactions.store import Store

    async with open_snapshot(snapshot) as reader:
        await reader.unseal(await asyncio.to_thread(make_seal, site, ""), ())
        yield IntactView(Store(reader.state, reader.barrier))


@asynccontextmanager
async def decrypted_data(site: Site) -> AsyncIterator[ReadView]:
    """Open a copy of the stopped server's data with its seal. Raises CaveauError and OSError."""
    from ..framework.toolkit.intact_reads import IntactView
    from ..server.snapshots.reader import SnapshotReader
    from ..storage.damage.readable_copy import copy_readable_rows
    from ..storage.location import Location
    from ..storage.snapshots.scratch import temporary_directory
    from ..storage.transactions.store import Store

    location = Location.find(site.data)
    with temporary_directory(location.database) as directory:
        reader = SnapshotReader({}, copy_readable_rows(location, Path(directory, "state.sqlite3")))
        try:
            await reader.unseal(make_seal(site, ""), ())
            yield IntactView(Store(reader.state, reader.barrier))
        finally:
            await reader.state.close()


async def read_machine_names(site: Site, snapshot: Path) -> list[str]:
    """Return the AppRoles of the root namespace that have an entity. Raises CaveauError and OSError."""
    from ..framework.toolkit.folder import Folder
    from ..server.identity.store.records import Entity
    from ..server.mounts.layout import ROOT

    async with decrypted(site, snapshot) as view:
        return [
            alias.metadata.get("role_name") or entity.name.removeprefix("machine-")
            async for _, entity in Folder(f"{ROOT.prefix}identity/entity/", Entity).items(view)
            for alias in entity.aliases
            if alias.mount_accessor.startswith("auth_approle_")
        ]


async def read_recovery_shares(site: Site, snapshot: Path) -> list[str]:
    """Return a threshold of shares of the recovery key, which the unseal key decrypts. Raises CaveauError."""
    from ..server.snapshots.reader import open_snapshot
    from ..storage.encryption import shamir
    from ..storage.encryption.seal_keys import RECOVERY_KEY, SEAL_CONFIG

    seal = await asyncio.to_thread(make_seal, site, "")
    async with open_snapshot(snapshot) as reader:
        secret = await seal.unwrap(await reader.state.get(RECOVERY_KEY) or b"")
        threshold = json.loads(await reader.state.get(SEAL_CONFIG) or b"")["threshold"]
    return [share.hex() for share in (shamir.split(secret, threshold, threshold) if threshold > 1 else [secret])]


def make_seal(site: Site, key: str) -> ServerSeal:
    """Create the seal that the server has, or is going to have, with ``key`` in place of its key file."""
    from ..server.config import load
    from ..server.config.model import SealConfig
    from ..server.process.parts import make_seals
    from ..storage.seals.shamir import ShamirSeal

    file = f"file://{site.unseal_key}"
    default = SealConfig(type="static", options={"current_key_id": "1", "current_key": file})  # as in caveau.hcl

    def with_key(seal: SealConfig) -> SealConfig:
        options = {name: key if key and value == file else value for name, value in seal.options.items()}
        return replace(seal, options=options)

    with service_environment([site.config_file]):
        seals = load([str(site.config_file)]).active_seals if exists(site.config_file) else [default]
        return make_seals(map(with_key, seals)) or ShamirSeal()


class NewData(NamedTuple):
    """A complete data directory that is not in place yet.

    ``is_scheduled`` is true if the server is going to save a snapshot in ``site.snapshots`` as soon as it starts.
    """

    path: Path
    destination: Path
    is_scheduled: bool

    def install(self, site: Site) -> None:
        """Rename the directory to its destination, which must be empty or missing. Raises OSError."""
        try:
            replace_durably(self.path, self.destination)
        except OSError as error:
            # A mount point cannot be replaced, and neither can a directory whose parent is not writable.
            if error.errno not in (errno.EBUSY, errno.EXDEV, errno.EACCES, errno.ENOTEMPTY):
                raise
            if unfinished_restore.has_data(self.destination):
                raise
            with unfinished_restore.copying(self.path, self.destination):
                _give_to_service(site, self.destination)


def find_storage(site: Site) -> StorageConfig:
    """Return the storage that the server has, or is going to have. Raises CommandError if it cannot be replaced."""
    from ..server.config.model import StorageConfig

    default = StorageConfig(type="raft", options={"path": str(site.data)})  # as in caveau.hcl
    storage = load_config(site).storage if exists(site.config_file) else default
    data = Path(storage.options.get("path", "")) if storage and storage.type == "raft" else None
    if storage is None or data is None or (data != site.data and unfinished_restore.has_data(data)):
        raise CommandError(
            f"The storage in {site.config_file} was changed by hand. Start the server, and restore with: caveau "
            "operator raft snapshot restore -force FILE",
            1,
        )
    return storage


@contextmanager
def build_data(site: Site, storage: StorageConfig, snapshot: Path, key: str) -> Iterator[NewData]:
    """Build the data next to its destination, and delete it unless the block installs it.

    Raises CommandError and OSError.
    """
    destination = Path(storage.options["path"])
    if not unfinished_restore.has_data(destination):  # an empty directory may be a link to another disk
        destination = _resolve_link(site, destination)
    work = destination.with_name(f"{destination.name}.restoring")
    if exists(destination) and not os.access(destination.parent, os.W_OK):
        work = site.state / work.name
    if snapshot.resolve().is_relative_to(work.resolve()):
        raise CommandError(f"The restore empties {work}, so move the snapshot elsewhere first.", 1)
    site.state.mkdir(mode=0o700, parents=True, exist_ok=True)
    if not work.is_symlink() and exists(work / _WORK_MARKER):  # left by a killed restore
        shutil.rmtree(work)
    elif os.path.lexists(work):
        own_files.move_aside(work)
    work.mkdir(mode=0o700, parents=True)
    try:
        (work / _WORK_MARKER).touch()
        (data := work / "data").mkdir(mode=0o700)
        staged = replace(storage, options={**storage.options, "path": str(data)})
        try:
            is_scheduled = asyncio.run(_write_store(site, staged, snapshot, make_seal(site, key), work))
        except CaveauError as error:
            raise CommandError(f"{snapshot} could not be restored: {error}") from None
        _give_to_service(site, data)
        yield NewData(data, destination, is_scheduled)
    finally:
        shutil.rmtree(work, ignore_errors=True)


def _resolve_link(site: Site, path: Path) -> Path:
    """Raises CommandError for a link with which the service's user could make root give it any directory."""
    with suppress(FileNotFoundError):
        path.stat()  # For a loop, this raises OSError, whereas ``resolve`` raises RuntimeError.
    target = path.resolve()
    if site.system:
        target_owner = next(filter(exists, (target, *target.parents))).stat().st_uid
        for link in _links_to(path, set()):
            if link.lstat().st_uid not in (0, target_owner):
                raise CommandError(
                    f"The link {link} would put the data in {target}, and does not belong to root. If the data belongs "
                    f"there, run: sudo chown -h root {link}",
                    1,
                )
    return target


def _links_to(path: Path, seen: set[Path]) -> Iterator[Path]:
    """Yield each link that resolving ``path`` follows."""
    for part in (path, *path.parents):
        if part.is_symlink() and (link := part.parent.resolve() / part.name) not in seen:
            seen.add(link)
            yield link
            yield from _links_to(link.parent / link.readlink(), seen)


def _give_to_service(site: Site, data: Path) -> None:
    """systemd gives a new state directory to the service, but not what root adds to it later."""
    if site.system:
        group, user = configuration.ensure_service_group(), pwd.getpwnam(SERVICE_USER).pw_uid
        for _, _, files, directory in os.fwalk(data):
            for name in (*files, "."):
                os.chown(name, user, group, dir_fd=directory, follow_symlinks=False)


async def _write_store(site: Site, storage: StorageConfig, snapshot: Path, seal: ServerSeal, work: Path) -> bool:
    """Create a single Raft node with the snapshot's entries, and return ``NewData.is_scheduled``."""
    from ..framework.toolkit.intact_reads import IntactView
    from ..server.cluster.store import ClusterStore
    from ..server.process.parts import make_store
    from ..server.snapshots.local_directories import accept_snapshots
    from ..server.snapshots.reader import SnapshotReader
    from ..server.snapshots.restore import NOT_RESTORED
    from ..server.snapshots.schedule import adapt_schedules
    from ..storage.snapshots import State
    from ..storage.snapshots.verification import verify_snapshot
    from ..storage.transactions.store import Store

    archive = await verify_snapshot(snapshot, work)
    reader = SnapshotReader(archive.meta, State(archive.state))
    try:
        await reader.unseal(seal, ())
        view = IntactView(Store(reader.state, reader.barrier))
        changes, is_scheduled = await adapt_schedules(view, daily_snapshot.NAME, site.snapshots)
        changes |= NOT_RESTORED
        encrypted = {key: value and reader.barrier.encrypt(key, value) for key, value in changes.items()}
    finally:
        await reader.state.close()
    store = make_store(storage)
    assert isinstance(store, ClusterStore)
    await store.open()
    try:
        accept_snapshots(store.location, time.time())  # the owner gives up any newer ones on purpose
        await store.bootstrap(f"127.0.0.1:{site.port + 1}")  # the server corrects its address when it starts
        async with store.restoring(str(archive.state)) as switch:
            await switch()
        await store.commit(encrypted)
    finally:
        await store.close()
    return is_scheduled


async def read_address(view: ReadView, port: int) -> SavedAddress | None:
    """Return the stored address. Without one, infer it from the passkey origin or the server's latest certificate."""
    from ..server.config.public_address import ADDRESS_KEY, PublicAddress
    from ..server.identity.store.passkey_records import CONFIG_NAME, PasskeyStore
    from ..server.mounts.layout import LISTENER_CERTIFICATES, ROOT
    from ..server.process.certificates.pair import CertificatePair

    if raw := await view.get(ADDRESS_KEY):
        stored = PublicAddress.load(raw)
        return SavedAddress(Endpoint.from_metadata(stored.url, stored.metadata, port), stored.names, is_stored=True)
    pems = [
        pem for name in await view.list(LISTENER_CERTIFICATES) if (pem := await view.get(LISTENER_CERTIFICATES + name))
    ]
    latest = max(pems, key=lambda pem: CertificatePair(pem).certificate.not_valid_before_utc, default=b"")
    names = tuple(name for name in certified_names(latest) if name not in LOCAL_NAMES)
    party = await PasskeyStore(ROOT.prefix).config.get(view, CONFIG_NAME)
    urls = [origin for origin in (party.origins if party else ()) if urlsplit(origin).hostname not in LOCAL_NAMES]
    urls += [f"https://{authority(name, port)}" for name in names]
    return SavedAddress(Endpoint.from_metadata(urls[0], {}, port), names, is_stored=False) if urls else None
