"""Starts the configured server, and performs the steps of the setup that need its API."""

import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

from .. import __version__
from ..cli.errors import CommandError
from ..cli.http.client import APIError
from ..cli.invocation import Invocation
from ..common.host.paths import exists
from . import (
    backup_mount,
    certificate_sync,
    configuration,
    daily_snapshot,
    installation,
    latest_snapshots,
    new_ca,
    notifications,
    outdated_clients,
    own_ca,
    own_files,
    plan,
    recovery,
    report,
)
from .address_change import AddressChange
from .backup_disk import BackupDisk
from .endpoint import Endpoint
from .local_server import LocalServer
from .private_server import PrivateServer, private_server
from .service import ChildProcessService, Service, select_service
from .site import Site

_HELD_TASK = (
    "The original server is still running, so this one holds back expiry, rotations and snapshots. Once you have "
    "logged in, `caveau status` says how to end that."
)


def write_endpoint(site: Site, endpoint: Endpoint) -> None:
    """Write the configuration, in an order in which an interruption never leaves it without its certificate."""
    text = (configuration.with_endpoint if exists(site.config_file) else configuration.render)(site, endpoint)
    uses_copy = site.system and endpoint.certificate is not None and str(site.certificate_copy) in text
    if uses_copy:
        certificate_sync.set_source(site, endpoint.certificate)
    configuration.write_secret(site, site.config_file, text)
    if not uses_copy:
        certificate_sync.set_source(site, None)


def start(
    run: Invocation, site: Site, snapshot: Path | None = None, change: AddressChange | None = None,
    disk: BackupDisk | None = None, *, restart: bool, awaits_snapshot: bool = False, is_locked_down: bool = False,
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
    is_new_config, replaces_ca = bool(snapshot) or run.flags.get_bool("new-config"), run.flags.get_bool("new-ca")
    can_restart = plan.can_restart(site, runner)
    with private_server(site) as private:
        service = runner
        if (logs_in or change or replaces_ca or disk) and isinstance(runner, ChildProcessService):
            service, local_server = private, private.admin  # this saves two starts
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
            if logs_in or change or replaces_ca:
                with private.replacing(service):
                    if logs_in:
                        _first_login(run, site, private)
                    if change or replaces_ca:
                        tasks += _store_changes(
                            site, private, change, replaces_ca=replaces_ca, is_restored=bool(snapshot)
                        )
                local_server.wait_until_ready(service)
            host = (urlsplit(local_server.address).hostname or "") if local_server.fetch_address() else ""
            if service is not private and local_server.local.startswith("http:"):
                own_ca.update_without_tls(site, local_server, service, private)
            else:
                tasks += _save_ca_certificate(site, local_server, service, host)
            if is_new_config or is_new_machine:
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
    if is_locked_down and not replaces_ca:
        print(report.after_lockdown(site, local_server, runner, tasks))
    elif change or is_new_config or replaces_ca:
        print(report.address_steps(site, local_server, runner, tasks))
    elif disk and not logs_in:
        print(runner.status_message())
    else:
        print(report.next_steps(site, local_server, runner))
        if not logs_in and (clients := outdated_clients.advice(site)):
            print(f"\n{clients}")
    if (is_new_config or is_new_machine or run.flags.get_bool("notify")) and (advice := notifications.advice(site)):
        print(f"\n{advice}")


def _back_up(site: Site, server: PrivateServer, disk: BackupDisk, cluster_id: str) -> None:
    disk.prepare(site, cluster_id)
    with recovery.root_access(site, server):
        if server.admin.is_held():
            raise CommandError(f"{_HELD_TASK} Then run the setup again with only -backup-disk.")
        file = disk.take_snapshot(site, server.admin.client)
    print(f"\nSaved and verified {file}\nTo restore it, you need the unseal key. Do not store the key on that disk.\n")


def _store_changes(
    site: Site, server: PrivateServer, change: AddressChange | None, *, replaces_ca: bool, is_restored: bool
) -> list[str]:
    """Replace the CA and store the new address, and return what the operator still has to do."""
    with recovery.root_access(site, server):
        tasks = new_ca.replace(site, server.admin.client) if replaces_ca else []
        tasks += change.store(server.admin.client) if change else []
        if replaces_ca or is_restored:  # the newest snapshot has the old CA or address
            daily_snapshot.repeat(site, server.admin, server)
    return [*dict.fromkeys(tasks)]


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
