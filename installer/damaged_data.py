"""Makes room for ``caveau setup -restore`` on a machine whose server has damaged storage."""

import time
from pathlib import Path

from ..cli.errors import CommandError
from ..common.errors import CaveauError, StorageDamaged, StoreInUse
from ..common.host.files import replace_durably
from .service import Service
from .site import Site
from .snapshot import make_seal

ALREADY_SET_UP = (
    "Caveau is already set up on this machine, and its data is intact. Log in, and restore with: caveau operator raft "
    "snapshot restore -force FILE\nIf nobody can log in, run: caveau setup -new-password"
)


def stop(runner: Service) -> bool:
    """Stop the server, and return whether it was running. Raises CommandError."""
    was_running = runner.is_running()
    try:
        runner.stop()  # systemd may be about to restart a server that has failed
    except CommandError:
        if was_running:  # otherwise the service is not installed
            raise
    return was_running


def stored_peers(site: Site) -> list[str]:
    """Return the IDs of the other nodes of the cluster, without opening the data."""
    from ..storage.raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy

    copy = UnsealCopy.load(site.data / UNSEAL_COPY)
    return [node.id for node in copy.configuration.servers if node.id != copy.node_id] if copy else []


def stop_if_damaged(site: Site, runner: Service, key: str = "") -> None:
    """Stop the server. Unless its data turns out to be damaged, start it again and raise CommandError.

    ``key`` stands in for a missing key file.
    """
    was_running = stop(runner)
    try:
        if not _is_damaged(site, key):
            raise CommandError(ALREADY_SET_UP, 1)
    except CommandError:
        if was_running:
            runner.start(restart=False)
        raise


def _is_damaged(site: Site, key: str) -> bool:
    """Return whether the data needs a repair, or has lost writes in an earlier one.

    Raises CommandError if the check fails for a reason that says nothing about the data, such as a full disk.
    """
    from ..server.config import ConfigError
    from ..server.damage.stopped.run import HasPeers

    try:
        return _dry_run_finds_damage(site, key)
    except (StoreInUse, HasPeers) as error:
        raise CommandError(f"Cannot restore the snapshot: {error}", 1) from None
    except (CaveauError, ConfigError, OSError) as error:
        raise CommandError(
            f"Cannot check whether the data is damaged: {error}\nThe snapshot was not restored. Fix this error, and "
            f"run the command again. To restore without the check, stop the server and move {site.data} aside first.",
            1,
        ) from None


def _dry_run_finds_damage(site: Site, key: str) -> bool:
    """Run a repair that changes nothing, and return whether it finds damage. Raises CaveauError, ConfigError and
    OSError."""
    from ..server.damage.stopped.keys import Credentials, KeysDoNotFit
    from ..server.damage.stopped.run import NoData, Request, repair
    from ..storage.damage.alarm import Alarm
    from ..storage.damage.check import check_files
    from ..storage.location import Location

    location = Location(site.data, is_raft=True)
    credentials = Credentials([make_seal(site, key)], lambda threshold: ())
    request = Request(location=location, credentials=credentials, should_revoke_tokens=lambda _: False, dry_run=True)
    try:
        return repair(request).has_damage or Alarm.load(location) is not None
    except StorageDamaged, NoData:  # too little is left for a repair
        return True
    except KeysDoNotFit:
        if not check_files(site.data):  # the unseal key is more likely to be wrong than the keyring
            raise
        return True


def move_aside(site: Site) -> Path:
    """Rename the data directory, and return its new path. Raises OSError."""
    saved = site.data.with_name(time.strftime(f"{site.data.name}.damaged-%Y%m%dT%H%M%SZ", time.gmtime()))
    replace_durably(site.data, saved)
    return saved
