"""``caveau setup``: install, configure and start a server with auto-unseal, TLS and daily snapshots."""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

from ... import __version__
from ...framework.host.files import write_private
from .. import terminal
from ..client import APIError, ClientError
from ..command import Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation
from . import configuration, damaged_data, installation, plan, recovery, report
from .first_login import LocalServer
from .new_name import plan_name_change
from .service import Service, select_service
from .site import Site, check_name
from .undo import undo

_FLAGS = (
    Flag("allow-incomplete", "bool", "With -restore, accept a snapshot that was taken of damaged storage."),
    Flag(
        "delete-data", "bool", "With -undo, also delete all secrets, snapshots and key files, including the unseal key."
    ),
    Flag("dry-run", "bool", "Show what would be done, without changing anything."),
    Flag(
        "name",
        "strings",
        "Host name or IP address at which clients reach this machine. May be repeated. Defaults to the "
        "machine's host names and IP addresses.",
    ),
    Flag(
        "new-name",
        "string",
        "Change the address of an existing server to this host name or IP address. The name is added to the server's "
        "certificate, and replaces the host in api_addr, and therefore in the OIDC issuer.",
        placeholder="name",
    ),
    Flag(
        "new-password",
        "bool",
        "Reset the admin user's password. This flag also removes the admin user's MFA enrollment and "
        "revokes that user's tokens. Use this flag if nobody can log in.",
    ),
    Flag("port", "int", "Port on which the server listens. The default is 8200.", default=8200),
    Flag(
        "restore",
        "string",
        'Restore the server from this snapshot file. The command prompts for the unseal key that "caveau '
        'setup" printed for the original server (the auto-unseal key, not the recovery key). '
        "If this machine already has a server, the command replaces its data only if that data is damaged.",
        placeholder="file",
    ),
    Flag(
        "save",
        "string",
        "Write the generated admin password, recovery key and unseal key to this file instead of "
        "printing them. Only you can read the file.",
        placeholder="file",
    ),
    Flag(
        "undo",
        "bool",
        "Remove the systemd service and the installed copy of Caveau. The server's data, configuration "
        "and unseal key are kept.",
    ),
    Flag("yes", "bool", "Do not prompt for confirmation."),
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
    runner = select_service(site)
    if site.system:
        os.umask(0o022)  # the service and other users read most files; those with keys have modes of their own
    plan.check_preconditions(site)
    snapshot = Path(run.flags.get_string("restore")) if run.flags.get_string("restore") else None
    complete = configuration.is_generated(site) and not site.password_file.exists()
    data_lost = complete and not (site.data.exists() and any(site.data.iterdir()))
    if data_lost and not snapshot:
        raise CommandError(f"The server's data is missing from {site.data}: move it back, or restore a snapshot with "
                           "-restore=FILE", 1)  # fmt: skip
    replaces_data = complete and snapshot is not None and not data_lost
    if snapshot and not snapshot.is_file():
        raise CommandError(f"-restore: file not found: {snapshot}", 1)
    new_name = run.flags.get_string("new-name").lower()
    name_change = plan_name_change(site, runner, check_name("new-name", new_name)) if new_name else None
    # flush so that the plan precedes messages on standard error
    print(plan.describe(site, runner, snapshot), flush=True)
    if name_change:
        print(name_change.describe(), flush=True)
    elif complete and run.flags.get_strings("name"):
        print("\n-name applies only to a new server. To change the address of this one, use -new-name.", flush=True)
    if replaces_data:
        print("\nThis stops the server. If its data is damaged, it is moved aside and replaced with the snapshot.\n"
              f"To keep the newer writes that are still readable, run this instead: caveau operator repair "
              f"-config={site.config_file}", flush=True)  # fmt: skip
    if run.flags.get_bool("new-password"):
        print("\nThis resets the password of the admin user, removes their authenticator, and revokes their "
              "sessions.",
              flush=True)  # fmt: skip
    if run.flags.get_bool("dry-run") or not confirm_plan(run):
        return 0
    if not site.unseal_key.exists() and (snapshot or site.config_file.exists()):
        _ask_unseal_key(run, site)
    changed = installation.install() if site.system else False
    configuration.write_missing_files(site)
    if snapshot and replaces_data:
        _verify_snapshot(run, site, snapshot)
        damaged_data.stop_if_damaged(site, runner)
        print(f"\nThe damaged data was moved to {damaged_data.move_aside(site)}")
        data_lost = True
    if data_lost:  # the configuration and the key were restored from a backup
        configuration.write_secret(site, site.password_file, configuration.generate_password())
    if snapshot and site.password_file.exists():
        _verify_snapshot(run, site, snapshot)
    if run.flags.get_bool("new-password"):
        configuration.write_secret(site, site.password_file, configuration.generate_password())
    if name_change:
        configuration.write_secret(site, site.config_file, name_change.config)
    local_server = LocalServer(site)
    print("\nStarting the server ...", file=sys.stderr)
    runner.start(restart=changed or data_lost or name_change is not None)
    try:
        local_server.wait_until_ready(runner)
        if local_server.version() != __version__:  # upgraded in place while the server was running
            runner.start(restart=True)
            local_server.wait_until_ready(runner)
        if site.system:
            installation.remove_old_copies()
        if site.password_file.exists():
            _first_login(run, site, local_server, runner, snapshot)
        certificate = local_server.fetch_ca_certificate()
        if certificate is not None or not site.ca_file.exists():  # clients need the file to reach a damaged server
            write_private(site.ca_file, certificate or b"", 0o644)
            local_server.wait_until_ready(runner, site.ca_file, new_name)
    finally:
        runner.finish()
    if site.system:
        report.PROFILE_PATH.write_text(f"{report.shell_exports(site, local_server)}\n")
    if name_change:
        print(f"{runner.status_message()}\n\nPoint {new_name} to this machine in your network's DNS, and log in at "
              f"{name_change.address}/ui/#/account to turn on passkeys.")  # fmt: skip
    else:
        print(report.next_steps(site, local_server, runner))
    return 0


def _ask_unseal_key(run: Invocation, site: Site) -> None:
    """Read the unseal key from a prompt or standard input, and save it. Raises CommandError if it is malformed."""
    if sys.stdin.isatty():
        key = run.prompt("Unseal key of the server (will be hidden): ", lambda reason: reason)
    else:
        key = sys.stdin.readline()
    key = key.strip()
    if len(key) != 64 or not all(char in "0123456789abcdefABCDEF" for char in key):
        raise CommandError(
            f"{site.unseal_key} is missing: enter the unseal key (64 hexadecimal digits)",
            1,
        )
    configuration.write_secret(site, site.unseal_key, key)


def _verify_snapshot(run: Invocation, site: Site, snapshot: Path) -> None:
    """Raise CommandError if the unseal key does not open the snapshot, or if the server would reject it as incomplete.

    This must happen before any data is moved aside. It must also happen before the server first starts, because the
    server cannot switch to another key afterwards.
    """
    from ...framework.errors import CaveauError
    from ...server.config import load
    from ...server.maintenance.snapshots.reader import open_snapshot
    from ...server.process.parts import make_seal
    from ...storage.snapshots.archive import incomplete_reason

    async def read() -> str:
        async with open_snapshot(snapshot) as opened_snapshot:
            await opened_snapshot.unseal(await asyncio.to_thread(lambda: make_seal(load([str(site.config_file)]))), ())
            return incomplete_reason(opened_snapshot.meta)

    try:
        incomplete = asyncio.run(read())
    except CaveauError as error:
        if not site.data.exists():
            site.unseal_key.unlink()  # the next setup asks for it again
        raise CommandError(f"{snapshot} cannot be decrypted with this unseal key: {error}", 1) from None
    if incomplete and not run.flags.get_bool("allow-incomplete"):
        raise CommandError(f"{snapshot}: {incomplete}. Restore a complete snapshot, or add -allow-incomplete.", 1)


def _first_login(
    run: Invocation, site: Site, local_server: LocalServer, runner: Service, snapshot: Path | None
) -> None:
    """Finish the setup with the saved admin password, and then delete the password file so that this runs once.

    Restores the snapshot if there is one. Otherwise shows the credentials and the recovery key, after resetting the
    admin's access if the password does not work.
    """
    password = site.password_file.read_text()
    logged_in = local_server.log_in(password)
    if snapshot:
        if logged_in:  # otherwise the snapshot is already restored, with its own passwords
            local_server.restore(snapshot, allow_incomplete=run.flags.get_bool("allow-incomplete"))
            runner.start(restart=True)  # restart to get a certificate from the restored CA immediately
            local_server.wait_until_ready(runner)
        print("\nThe snapshot was restored. Use the passwords and recovery keys that were valid when it was taken.")
    elif logged_in:
        local_server.create_recovery_key(
            lambda key: report.deliver_credentials(run, site, local_server, password, key, [])
        )
        local_server.log_out()
    else:
        _recover_admin(run, site, local_server, runner, password)
    site.password_file.unlink()


def _recover_admin(run: Invocation, site: Site, local_server: LocalServer, runner: Service, password: str) -> None:
    """Set the administrator's password, remove their authenticator, and revoke their sessions."""
    with recovery.root_access(site, local_server, runner):
        try:
            if not local_server.admin_policy_works():  # it was deleted or changed
                recovery.rerun_initialize_request("policy", site, local_server, runner)
            totp_urls = recovery.restore_login(site, local_server, runner, password)
        except APIError as error:
            # For example, a damaged MFA enforcement blocks all logins. To delete it would let others in without MFA.
            report.deliver_credentials(run, site, local_server, password, "", [], local_server.create_root_token())
            site.password_file.unlink()
            raise CommandError(
                f"The user admin cannot log in: {error}\n"
                'The root token is valid for an hour. Use it to run "caveau operator verify -repair", and then run '
                "this command again."
            ) from None
        local_server.create_recovery_key(
            lambda key: report.deliver_credentials(run, site, local_server, password, key, totp_urls)
        )
    print("\nThe sessions of admin were revoked, and any previous authenticator and recovery codes no longer work.")
    if totp_urls:
        print("A login enforcement requires MFA: add the new authenticator key to your app.")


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
    summary="Set up a server on this machine", flags=_FLAGS, http=False,
)  # fmt: skip
