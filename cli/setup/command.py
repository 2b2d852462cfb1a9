"""``caveau setup``: install, configure and start a server with auto-unseal, TLS and daily snapshots."""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

from ... import __version__
from ...common.host.paths import exists, is_file, list_directory
from ...storage import unfinished_restore
from .. import terminal
from ..client import APIError, ClientError
from ..command import Command
from ..errors import CommandError
from ..invocation import Invocation
from ..restore_advice import MACHINES_AFTER_RESTORE
from . import (
    address_change,
    backup_mount,
    certificate_sync,
    configuration,
    daily_snapshot,
    damaged_data,
    installation,
    latest_snapshots,
    lockdown,
    notifications,
    own_ca,
    own_files,
    plan,
    recovery,
    report,
)
from .address_change import AddressChange
from .backup_disk import BackupDisk
from .endpoint import Endpoint, check_flags
from .flags import FLAGS
from .local_server import LocalServer
from .private_server import PrivateServer, private_server
from .service import ChildProcessService, Service, select_service
from .site import Site, is_port_in_use
from .snapshot import SavedAddress, build_data, find_storage
from .snapshot import inspect as inspect_snapshot
from .undo import undo

_RAW_KEY_BYTES = 32  # typed text of this length is half of a key

_HELD_TASK = (
    "The original server is still running, so this one holds back expiry, rotations and snapshots. Once you have "
    "logged in, `caveau status` says how to end that."
)


def setup(run: Invocation) -> int:
    """Set up a server on this machine or, with ``-undo``, remove it."""
    site = Site.from_flags(run.flags)
    try:
        if run.flags.get_bool("undo"):
            return undo(run, site, confirm_plan)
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
        return _setup(run, site)
    except OSError as error:
        raise CommandError(f"{error.filename or 'setup'}: {error.strerror}") from None
    except ClientError as error:
        raise CommandError(str(error)) from None


def confirm_plan(run: Invocation) -> bool:
    """Ask the user to confirm the plan, unless ``-yes`` is set. Raises CommandError if stdin is not a terminal."""
    if run.flags.get_bool("yes"):
        return True
    if not sys.stdin.isatty():
        raise CommandError("Cannot prompt for confirmation, because standard input is not a terminal: use -yes", 1)
    return terminal.confirm("\nContinue?")


def _setup(run: Invocation, site: Site) -> int:
    """Show the plan and, once it is confirmed, install, configure and start the server.

    This is idempotent: running it again resumes an interrupted setup or upgrades the server.
    """
    if site.system:
        os.umask(0o022)  # the service and other users read most files; those with keys have modes of their own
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
    if change or disk or locks_down or resets_password or notifies or (snapshot and not replaces_data):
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
    if notifies:
        print(f"\nThis stores a URL for notifications in {site.notify_urls}, and restarts the server.", flush=True)
    if disk:
        print(disk.describe(), flush=True)
    if run.flags.get_bool("dry-run") or not confirm_plan(run):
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
        changed, awaits_snapshot = site.system and installation.install(), False
        if site.system and not exists(site.config_file):
            certificate_sync.set_source(site, endpoint.certificate)
    configuration.write_missing_files(site, endpoint)
    if resets_password:
        configuration.write_secret(site, site.password_file, configuration.generate_password())
    lockdown_report = lockdown.perform(run, site, runner) if locks_down else ""
    if change:
        _write_endpoint(site, change.new)
    if notify_urls:
        notifications.store(site, notify_urls)
    restart = changed or bool(change) or notifies
    try:
        _start(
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
            _write_endpoint(site, endpoint)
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
    if saved is None:
        new = current.with_flags(run.flags, is_new=True)
        return new, AddressChange(current, new)
    change = address_change.plan_restore(saved, run.flags)
    print(f"\nThe restored server runs at {change.new.describe()}.", flush=True)
    if site.system and (files := change.new.certificate) and not run.flags.get_string("tls-key-file"):
        # An administrator of the old server chose this path, and need not be root on this machine.
        print(f"The service gets a copy of the private key {files.tls_key_file}, which the snapshot names.", flush=True)
        if not confirm_plan(run):
            raise CommandError("Nothing was restored. To restore without that key, add -private-ca.", 1)
    if change.new.port != current.port:
        plan.check_ports(site._replace(port=change.new.port))
    return change.new, None if saved.is_stored and change.new == change.old else change


def _write_endpoint(site: Site, endpoint: Endpoint) -> None:
    """Write the configuration, in an order in which an interruption never leaves it without its certificate."""
    text = (configuration.with_endpoint if exists(site.config_file) else configuration.render)(site, endpoint)
    uses_copy = site.system and endpoint.certificate is not None and str(site.certificate_copy) in text
    if uses_copy:
        certificate_sync.set_source(site, endpoint.certificate)
    configuration.write_secret(site, site.config_file, text)
    if not uses_copy:
        certificate_sync.set_source(site, None)


def _start(
    run: Invocation, site: Site, snapshot: Path | None, change: AddressChange | None, disk: BackupDisk | None, *,
    restart: bool, awaits_snapshot: bool, is_locked_down: bool,
) -> None:  # fmt: skip
    """Start the configured server, perform the steps that need its API, and print the closing message.

    With ``awaits_snapshot``, the server is about to take its first snapshot of the restored data.
    """
    site = site._replace(port=Endpoint.from_config(site).port)
    runner, local_server, tasks = select_service(site), LocalServer(site), list[str]()
    if site.system:
        certificate_sync.install_units(site)
        backup_mount.upgrade_units()
    print("\nStarting the server ...", file=sys.stderr)
    started, logs_in = time.time(), exists(site.password_file)
    is_new_machine = not exists(site.ca_file)  # this may also finish an interrupted restore
    can_restart = plan.can_restart(site, runner)
    with private_server(site) as private:
        service = runner
        if (logs_in or change or disk) and isinstance(runner, ChildProcessService):  # this saves two starts
            service, local_server = private, private.admin
        service.start(restart=restart)
        try:
            local_server.wait_until_ready(service)
            if local_server.version() != __version__:  # upgraded in place while the server was running
                service.start(restart=True)
                local_server.wait_until_ready(service)
            if site.system:
                installation.remove_old_copies()
            if not change and local_server.fetch_address():
                private.admin.address = local_server.address
            if snapshot:
                print("\nThe snapshot was restored. Use the passwords and recovery keys that were valid when it was "
                      "taken.")  # fmt: skip
                is_saved = not awaits_snapshot or daily_snapshot.wait(site, service, started, local_server.is_held)
                if local_server.is_held():
                    tasks.append(_HELD_TASK)
                elif not is_saved:
                    tasks.append(f"There is no new snapshot in {site.snapshots} yet. Check the Snapshots page.")
            if logs_in or change:
                with private.replacing(service):
                    if logs_in:
                        _first_login(run, site, private)
                    if change:
                        tasks += _store_address(site, private, change, is_restored=bool(snapshot))
                local_server.wait_until_ready(service)
            host = (urlsplit(local_server.address).hostname or "") if local_server.fetch_address() else ""
            if service is not private and local_server.local.startswith("http:"):
                own_ca.update_without_tls(site, local_server, service, private)
            else:
                tasks += _save_ca_certificate(site, local_server, service, host)
            if snapshot or is_new_machine:
                _remove_forbidden_names(site, local_server, service)
            if site.system:
                own_files.write(site, report.PROFILE_PATH, f"{report.shell_exports(site, local_server)}\n".encode())
            if not (logs_in and is_new_machine) and (lacking := latest_snapshots.find_lacking(site)):
                if can_restart:
                    with private.replacing(service), recovery.root_access(site, private):
                        latest_snapshots.turn_on(site, private.admin.client, lacking)
                    local_server.wait_until_ready(service)
                else:
                    print(latest_snapshots.advice(lacking))
            if disk:  # last, so that a faulty disk leaves a finished server
                cluster_id = local_server.cluster_id()
                with private.replacing(service):
                    _back_up(site, private, disk, cluster_id)
                local_server.wait_until_ready(service)
        finally:
            service.finish()
    if is_locked_down:
        print(report.after_lockdown(site, local_server, runner, tasks))
    elif change or snapshot:
        print(report.address_steps(site, local_server, runner, tasks))
    elif disk and not logs_in:
        print(runner.status_message())
    else:
        print(report.next_steps(site, local_server, runner))
    if (snapshot or is_new_machine or run.flags.get_bool("notify")) and (advice := notifications.advice(site)):
        print(f"\n{advice}")


def _back_up(site: Site, server: PrivateServer, disk: BackupDisk, cluster_id: str) -> None:
    disk.prepare(site, cluster_id)
    with recovery.root_access(site, server):
        if server.admin.is_held():
            raise CommandError(f"{_HELD_TASK} Then run the setup again with only -backup-disk.")
        file = disk.take_snapshot(site, server.admin.client)
    print(f"\nSaved and verified {file}\nTo restore it, you need the unseal key. Do not store the key on that disk.\n")


def _store_address(site: Site, server: PrivateServer, change: AddressChange, *, is_restored: bool) -> list[str]:
    """Store the new address, and return what the operator still has to do."""
    with recovery.root_access(site, server):
        tasks = change.store(server.admin.client)
        if is_restored:  # the first snapshot has the old address
            daily_snapshot.repeat(site, server.admin, server)
    return tasks


def _save_ca_certificate(site: Site, local_server: LocalServer, runner: Service, host: str) -> list[str]:
    """Save the CA's certificate, and wait until the server's own is valid for ``host``, or return why it cannot be."""
    certificate = local_server.fetch_ca_certificate()
    if certificate is None and exists(site.ca_file):  # clients need the file to reach a damaged server
        return []
    own_files.write(site, site.ca_file, certificate or b"")
    if not local_server.has_own_certificate:
        return []
    if not certificate:
        return ["There is no CA at pki/ to issue the server's certificate. Add one, or use -tls-cert-file or -proxy."]
    problem = host and own_ca.name_problem(site, host)
    local_server.wait_until_ready(runner, site.ca_file, "" if problem else host)
    return [problem] if problem else []


def _remove_forbidden_names(site: Site, local_server: LocalServer, runner: Service) -> None:
    """Stop requesting the names of this machine that the restored CA does not permit."""
    forbidden = [name for name in site.names if own_ca.name_problem(site, name)]
    if local_server.has_own_certificate and configuration.remove_certificate_names(site, forbidden):
        runner.start(restart=True)
        local_server.wait_until_ready(runner)


def _ask_unseal_key(run: Invocation, site: Site) -> str:
    """Read the unseal key from a prompt or standard input. Raises CommandError if it is malformed."""
    from ...storage.seals.static import decode_key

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


def _first_login(run: Invocation, site: Site, server: PrivateServer) -> None:
    """Finish the setup with the saved admin password, and then delete the password file so that this runs once.

    Shows the credentials and the recovery key, after resetting the admin's access if the password does not work.
    """
    password = site.password_file.read_text()
    if not server.is_running():
        server.restart()
    if server.admin.log_in(password):
        server.admin.create_recovery_key(
            lambda key: report.deliver_credentials(run, site, server.admin, password, key, [])
        )
        daily_snapshot.repeat(site, server.admin, server)  # the first one lacks the recovery key
        server.admin.log_out()
    else:
        _recover_admin(run, site, server, password)
    site.password_file.unlink()


def _recover_admin(run: Invocation, site: Site, server: PrivateServer, password: str) -> None:
    """Set the administrator's password, remove their authenticator, and revoke their sessions."""
    with recovery.root_access(site, server):
        try:
            if not server.admin.admin_policy_works():  # it was deleted or changed
                recovery.rerun_initialize_request("policy", server)
            reset = recovery.restore_login(site, server, password)
        except APIError as error:
            # For example, a damaged MFA enforcement blocks all logins. To delete it would let others in without MFA.
            report.deliver_credentials(run, site, server.admin, password, "", [], server.admin.create_root_token())
            site.password_file.unlink()
            raise CommandError(
                f"The user admin cannot log in: {error}\n"
                'The root token is valid for an hour. Use it to run "caveau operator verify -repair", and then run '
                "this command again."
            ) from None
        root_token = recovery.root_token_if_needed(server, reset)
        server.admin.create_recovery_key(
            lambda key: report.deliver_credentials(run, site, server.admin, password, key, reset.totp_urls, root_token)
        )
    print("\nThe sessions of admin were revoked, and any previous authenticator and recovery codes no longer work.")
    if reset.totp_urls:
        print("A login enforcement requires MFA: add the new authenticator key to your app.")
    print(recovery.describe(reset), end="")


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
