"""``caveau setup``: install, configure and start a server with auto-unseal, TLS and daily snapshots."""

import os
import sys
from pathlib import Path

from ..cli.command import Command
from ..cli.errors import CommandError
from ..cli.http.client import ClientError
from ..cli.invocation import Invocation
from ..cli.restore_advice import MACHINES_AFTER_RESTORE
from ..common.host.paths import exists, is_file, list_directory
from ..storage import unfinished_restore
from . import (
    address_change,
    certificate_sync,
    configuration,
    damaged_data,
    installation,
    lockdown,
    new_ca,
    new_configuration,
    notifications,
    plan,
    startup,
)
from .address_change import AddressChange
from .backup_disk import BackupDisk
from .endpoint import Endpoint, check_flags
from .flags import FLAGS
from .local_server import LocalServer
from .service import select_service
from .site import Site, is_port_in_use
from .snapshot import SavedAddress, build_data, find_storage
from .snapshot import inspect as inspect_snapshot
from .undo import undo

_RAW_KEY_BYTES = 32  # typed text of this length is half of a key


def setup(run: Invocation) -> int:
    """Set up a server on this machine or, with ``-undo``, remove it."""
    site = Site.from_flags(run.flags)
    try:
        if run.flags.get_bool("undo"):
            return undo(run, site, plan.confirm)
        if run.flags.get_bool("delete-data"):
            raise CommandError("-delete-data needs -undo", 1)
        if run.flags.get_bool("allow-incomplete") and not run.flags.get_string("restore"):
            raise CommandError("-allow-incomplete needs -restore", 1)
        if run.flags.get_bool("heartbeat"):
            notifications.check_can_ask_heartbeat(run)
        check_flags(run.flags)
        if run.flags.get_bool("sync-certificate"):
            if not run.flags.get_bool("dry-run"):
                certificate_sync.sync(site)
            return 0
        if run.flags.get_bool("notify") and notifications.URLS_VARIABLE in os.environ:
            return notifications.try_environment(run)
        if site.system:
            os.umask(0o022)  # the service and other users read most files; those with keys have modes of their own
        return (new_configuration.write if run.flags.get_bool("new-config") else _setup)(run, site)
    except OSError as error:
        raise CommandError(f"{error.filename or 'setup'}: {error.strerror}") from None
    except ClientError as error:
        raise CommandError(str(error)) from None


def _setup(run: Invocation, site: Site) -> int:
    """Show the plan and, once it is confirmed, install, configure and start the server.

    This is idempotent: running it again resumes an interrupted setup or upgrades the server.
    """
    plan.check_preconditions(site)
    snapshot = Path(run.flags.get_string("restore")) if run.flags.get_string("restore") else None
    complete = configuration.is_complete(site)
    has_data = unfinished_restore.has_data(site.data)
    if not snapshot:
        _check_no_data_is_missing(site, complete=complete, has_data=has_data)
    replaces_data = complete and snapshot is not None and has_data
    if snapshot and not is_file(snapshot):
        raise CommandError(f"-restore: file not found: {snapshot}", 1)
    endpoint, change = _choose_endpoint(run, site, complete=complete)
    site = site._replace(port=endpoint.port)
    runner = select_service(site)
    resets_password = run.flags.get_bool("new-password") and not snapshot  # a restore never changes credentials
    if notifies := run.flags.get_bool("notify"):
        notifications.check_config(site)
    disk = BackupDisk.find(site, path) if (path := run.flags.get_string("backup-disk")) else None
    locks_down = lockdown.is_due(run, site)
    if replaces_ca := run.flags.get_bool("new-ca"):
        new_ca.check_preconditions(site, is_restore=bool(snapshot))
    if change or disk or locks_down or replaces_ca or resets_password or notifies or (snapshot and not replaces_data):
        plan.check_can_restart(site, runner)
    # flush so that the plan precedes messages on standard error
    print(plan.describe(site, runner, endpoint, snapshot), flush=True)
    if change:
        print(change.describe(site), flush=True)
    if complete and run.flags.get_strings("name"):
        print("\n-name applies only to a new server. To change the address of this one, use -new-name.", flush=True)
    if replaces_data:
        print("\nThis stops the server. If its data is damaged, it is moved aside and replaced with the snapshot.\n"
              f"To keep the newer writes that are still readable, run this instead: caveau operator repair "
              f"-config={site.config_file}", flush=True)  # fmt: skip
    elif snapshot and has_data:
        print("\nThe last setup was interrupted. Its data is moved aside and replaced with the snapshot.", flush=True)
    if snapshot:
        print(f"\n{MACHINES_AFTER_RESTORE}", flush=True)
    if resets_password:
        print("\nThis resets the password of the admin user, removes their authenticator, and revokes their "
              "sessions.",
              flush=True)  # fmt: skip
    if locks_down:
        print(lockdown.PLAN, flush=True)
    if replaces_ca:
        print(new_ca.describe(site, change.new if change else Endpoint.from_config(site)), flush=True)
    if notifies:
        print(f"\nThis stores a URL for notifications in {site.notify_urls}, and restarts the server.", flush=True)
    if disk:
        print(disk.describe(), flush=True)
    if run.flags.get_bool("dry-run") or not plan.confirm(run):
        return 0
    lacks_key = not exists(site.unseal_key) and configuration.uses_key_file(site)
    key = _ask_unseal_key(run, site) if lacks_key and (snapshot or exists(site.config_file)) else ""
    notify_urls = notifications.ask_urls(run, site) if notifies else None
    if snapshot:
        change, awaits_snapshot = _restore(run, site, snapshot, key, change, complete=complete, has_data=has_data)
        changed = True
    else:
        if key:
            configuration.write_secret(site, site.unseal_key, key)
        if change and complete and change.new.host != change.old.host:
            address_change.check_no_machine_has_name(site, runner, change.new.host)
        changed, awaits_snapshot = site.system and installation.install(), False
        if site.system and not exists(site.config_file):
            certificate_sync.set_source(site, endpoint.certificate)
    configuration.write_missing_files(site, endpoint)
    if resets_password:
        configuration.write_secret(site, site.password_file, configuration.generate_password())
    lockdown_report = lockdown.perform(run, site, runner) if locks_down else ""
    if change:
        startup.write_endpoint(site, change.new)
    if notify_urls:
        notifications.store(site, notify_urls)
    restart = changed or bool(change) or notifies
    try:
        startup.start(
            run,
            site,
            snapshot,
            change,
            disk,
            restart=restart,
            awaits_snapshot=awaits_snapshot,
            is_locked_down=locks_down,
        )
    finally:
        print(lockdown_report, end="")  # the lockdown is complete even if the start fails
    return 0


def _restore(
    run: Invocation, site: Site, snapshot: Path, key: str, change: AddressChange | None, *, complete: bool,
    has_data: bool,
) -> tuple[AddressChange | None, bool]:  # fmt: skip
    """Put the snapshot's data in place. Returns the address to store, and whether a snapshot is due at the start.

    The key, the data and the configuration change only after every check has passed and the new data is complete.
    """
    saved = inspect_snapshot(site, snapshot, key, allow_incomplete=run.flags.get_bool("allow-incomplete"))
    storage, runner = find_storage(site), select_service(site)
    endpoint, change = _plan_restored_address(run, site, saved, change, keeps_config=complete)
    if exists(site.config_file):
        configuration.with_endpoint(site, endpoint)  # fails before anything is changed
    if complete and has_data:
        damaged_data.stop_if_damaged(site, runner, key)
    else:
        damaged_data.stop(runner)
    with build_data(site, storage, snapshot, key) as data:
        if site.system:
            installation.install()
        previous = damaged_data.move_aside(site) if has_data else None
        site.password_file.unlink(missing_ok=True)  # of an interrupted setup; the next one would reset the admin
        if key:
            configuration.write_secret(site, site.unseal_key, key)
        data.install(site)
        if not complete:  # last, because a server with a configuration and no data initializes itself
            startup.write_endpoint(site, endpoint)
    if previous:
        print(f"\nThe previous data was moved to {previous}")
    return change, data.is_scheduled


def _check_no_data_is_missing(site: Site, *, complete: bool, has_data: bool) -> None:
    """Raise CommandError if the setup would initialize an empty server in place of an earlier one."""
    if unfinished_restore.is_unfinished(site.data):
        raise CommandError(f"A restore into {site.data} was interrupted: repeat it with -restore=FILE", 1)
    if not has_data and (complete or list_directory(site.snapshots, "*.snap")):
        advice = "" if complete else f". To set up an empty server instead, move {site.snapshots} away"
        raise CommandError(f"The server's data is missing from {site.data}: move it back, or restore a snapshot with "
                           f"-restore=FILE{advice}", 1)  # fmt: skip


def _choose_endpoint(run: Invocation, site: Site, *, complete: bool) -> tuple[Endpoint, AddressChange | None]:
    """Return the endpoint of the configuration file, which may not exist yet, and the change that the flags request."""
    is_restore = bool(run.flags.get_string("restore"))
    if not configuration.is_generated(site):
        default = Endpoint(site.address, site.port)
        if is_restore:  # the flags apply to the snapshot's address, which cannot be read yet
            return default, None
        if run.flags.get_string("new-name"):
            raise CommandError(
                f"-new-name needs a server that is already set up, and there is none in {site.config}: use sudo if "
                "you did so for the setup, or use -name for a new server",
                1,
            )
        return default.with_flags(run.flags, is_new=True), None
    endpoint, local_server = Endpoint.from_config(site), LocalServer(site)
    if is_port_in_use(endpoint.port) and local_server.fetch_address():
        endpoint = endpoint._replace(url=local_server.address)
    change = None if is_restore and not complete else address_change.plan_change(site, endpoint, run.flags)
    if change:
        configuration.with_endpoint(site, change.new)  # fails before anything is changed
    return endpoint, change


def _plan_restored_address(
    run: Invocation, site: Site, saved: SavedAddress | None, change: AddressChange | None, *, keeps_config: bool
) -> tuple[Endpoint, AddressChange | None]:
    """Return the restored server's endpoint, which on a new machine is the old one's, and the change to store."""
    current = Endpoint.from_config(site) if exists(site.config_file) else Endpoint(site.address, site.port)
    if keeps_config:
        # The snapshot may be older than a change of the listener. Only the server's own CA can follow its name.
        old = saved.endpoint if saved and saved.is_stored else current
        is_outdated = current != (old._replace(url=current.url) if current.uses_own_ca else old)
        return current, change or (AddressChange(current, current) if is_outdated else None)
    return address_change.plan_new_listener(run, site, saved, current)


def _ask_unseal_key(run: Invocation, site: Site) -> str:
    """Read the unseal key from a prompt or standard input. Raises CommandError if it is malformed."""
    from ..storage.seals.static import decode_key

    if sys.stdin.isatty():
        key = run.prompt("Unseal key of the server (will be hidden): ", lambda reason: reason)
    else:
        key = sys.stdin.readline()
    key = key.strip()
    if len(key) <= _RAW_KEY_BYTES or decode_key(key.encode(errors="replace")) is None:
        raise CommandError(
            f"{site.unseal_key} is missing: enter the unseal key (64 hexadecimal digits)",
            1,
        )
    return key


SETUP = Command(
    "setup", setup,
    "Sets up a Caveau server on this machine. The server starts at boot, and has auto-unseal, a "
    "self-issued TLS\n"
    "certificate and daily snapshots. The command shows the planned changes and prompts for confirmation "
    "first.\nRun the command again to resume an interrupted setup, or to upgrade the server to the "
    "version of this CLI.\n\n"
    "    $ sudo $(which caveau) setup\n\n"
    "If you run the command as a non-root user (without sudo), the server is installed as a systemd user "
    "service.",
    summary="Set up a server on this machine", flags=FLAGS, http=False,
)  # fmt: skip
