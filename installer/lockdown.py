"""``caveau setup -lockdown``: replaces the unseal key and the administrator's login, and then runs a lockdown.

The configuration keeps its key ID, and a seal cannot have two keys with one ID. The new key therefore has a temporary
ID until the old one is gone, and the environment overrides the seal for that time. The file ``_new_key`` exists until
the end, and makes the next setup resume.
"""

import asyncio
import secrets
import shlex
import tempfile
from functools import partial
from pathlib import Path

from ..cli import terminal
from ..cli.commands import operator_lockdown
from ..cli.errors import CommandError
from ..cli.invocation import Invocation
from ..common.errors import CaveauError
from ..common.host.paths import exists
from . import configuration, daily_snapshot, damaged_data, recovery, report
from .private_server import PrivateServer, private_server
from .service import Service
from .site import SERVICE_USER, Site
from .snapshot import read_recovery_shares

PLAN = terminal.wrap(
    "\nThis replaces the unseal key, the recovery key and the password of admin, and removes their authenticator. "
    f"{operator_lockdown.EFFECTS} Existing snapshots still need the old unseal key, so keep your copy of it."
)
_ADMIN_PATH = "auth/userpass/users/admin"
_TEMPORARY_ID = "of an unfinished caveau setup -lockdown"  # a server that cannot unseal in between logs this


def _new_key(site: Site) -> Path:
    return site.config / "unseal.key.new"


def is_due(run: Invocation, site: Site) -> bool:
    """Return whether a lockdown is requested or unfinished. Raises CommandError if the setup cannot perform it."""
    if not (run.flags.get_bool("lockdown") or exists(_new_key(site))):
        return False
    if not configuration.is_complete(site):
        raise CommandError(
            f"A lockdown needs a server, and there is none in {site.config}: did you set it up with sudo?", 1
        )
    if not run.flags.get_bool("lockdown") and (run.flags.get_string("restore") or run.flags.get_bool("new-password")):
        # The owner may need these to remove the reason for which the lockdown has failed.
        terminal.warn("A lockdown is unfinished. To finish it, run the setup with -lockdown.")
        return False
    if run.flags.get_string("restore"):
        raise CommandError("Restore the snapshot first, and then run the setup with -lockdown", 1)
    _key_id(site)
    return True


def _key_id(site: Site) -> str:
    from ..server.config import load

    try:
        seals = load([str(site.config_file)]).active_seals
    except CaveauError as error:
        raise CommandError(str(error), 1) from None
    if [seal.options.get("current_key") for seal in seals] != [f"file://{site.unseal_key}"]:
        raise CommandError(
            f'The seal in {site.config_file} was changed: replace its key yourself, and run "caveau operator lockdown"',
            1,
        )
    return str(seals[0].options["current_key_id"])


def perform(run: Invocation, site: Site, runner: Service) -> str:
    """Lock the server down, leave it stopped, and return the closing message."""
    try:
        damaged_data.stop(runner)
        _reject_other_nodes(site, damaged_data.stored_peers(site))  # without a quorum, the server would not even start
        if not exists(_new_key(site)):
            configuration.write_secret(site, _new_key(site), secrets.token_hex(32))
        print("\nReplacing the keys ...", flush=True)
        with private_server(site) as server:
            _select_keys(site, server)
            with recovery.root_access(site, server):
                _replace_unseal_key(site, server)
                tasks = _replace_credentials(run, site, server)
        _new_key(site).unlink()
    except BaseException:
        terminal.error("\nThe lockdown is NOT complete, and the server may be stopped. Run this command again.")
        raise
    return f"\nThe keys were replaced, and all tokens were revoked.\n{tasks}\n"


def _reject_other_nodes(site: Site, nodes: list[str]) -> None:
    """The leaked unseal key is enough to join the cluster, and every member receives the new root key."""
    if nodes:
        sudo = f"sudo -u {SERVICE_USER} " if site.system else ""
        raise CommandError(
            f"These nodes have joined the server, and would receive the new keys: {', '.join(nodes)}\n"
            f"To remove them, run: {sudo}caveau operator raft recover {shlex.quote(str(site.data))}\n"
            'If all of them are yours, start the server, and follow "Recover from leaked keys" in docs/theft.md.',
            1,
        )


def _select_keys(site: Site, server: PrivateServer) -> None:
    """Give the server both key files from its next start. The current one has the new key."""
    keys = [(_key_id(site), site.unseal_key), (_TEMPORARY_ID, _new_key(site))]
    for role, (key_id, file) in zip(("CURRENT", "PREVIOUS"), keys if _is_installed(site) else keys[::-1], strict=True):
        server.environment[f"BAO_STATIC_SEAL_{role}_KEY_ID"] = key_id
        server.environment[f"BAO_STATIC_SEAL_{role}_KEY"] = f"file://{file}"


def _is_installed(site: Site) -> bool:
    return site.unseal_key.read_bytes() == _new_key(site).read_bytes()


def _replace_unseal_key(site: Site, server: PrivateServer) -> None:
    if not _is_installed(site):
        server.admin.client.write("sys/rotate/root", {})  # afterwards, the data no longer needs the old key
        configuration.write_secret(site, site.unseal_key, _new_key(site).read_text())
        _select_keys(site, server)
        server.restart()
    server.admin.client.write("sys/rotate/root", {})  # afterwards, it no longer needs the temporary ID


def _replace_credentials(run: Invocation, site: Site, server: PrivateServer) -> str:
    """Replace the recovery key and the administrator's login, revoke all tokens, and return the remaining tasks."""
    admin, password = server.admin, configuration.generate_password()
    if not admin.admin_policy_works():
        recovery.rerun_initialize_request("policy", server)
    status = admin.client.request_data("GET", operator_lockdown.PATH)
    _reject_other_nodes(site, [node["node_id"] for node in status["other_nodes"]])  # the stored list can be outdated
    for path in status["exposing_settings"]:  # They also apply to declared devices, which cannot be disabled.
        admin.client.write(path, {"audit_non_hmac_request_keys": [], "audit_non_hmac_response_keys": []})
        terminal.warn(f"The audit_non_hmac settings at {path} were removed, because they would expose the new keys.")
    for path in admin.client.request_data("GET", operator_lockdown.PATH)["exposing_audit_devices"]:
        admin.client.delete(f"sys/audit/{path}")
        terminal.warn(f"The audit device {path!r} was disabled, because it would record the new keys in plaintext.")
    admin.create_recovery_key(lambda key: None)  # a restored snapshot may have none, and the lockdown needs one
    shares = _current_recovery_shares(site, server)
    reset = recovery.restore_login(site, server, password)
    if admin.client.request_data("GET", _ADMIN_PATH)["token_bound_cidrs"]:
        admin.client.write(_ADMIN_PATH, {"token_bound_cidrs": []})
        terminal.warn("The token_bound_cidrs of admin were removed, because an attacker may have set them.")
    site.password_file.unlink(missing_ok=True)  # of -new-password, which would replace this password
    admin.fetch_address()
    started = operator_lockdown.start(admin.client, shares, 1, 1)
    (recovery_key,) = started["keys_base64"]
    deliver = partial(report.deliver_credentials, run, site, admin, password, recovery_key, reset.totp_urls)
    deliver()
    tasks = operator_lockdown.complete(admin.client, started, started["keys_base64"])
    admin.replace_token(started["root_token"])
    admin.check_login(password)  # an attacker could still change it until the tokens were revoked
    if root_token := recovery.root_token_if_needed(server, reset):  # The lockdown would have revoked an earlier one.
        deliver(root_token)
    tasks += f"\n{recovery.describe(reset)}".rstrip()
    if names := ", ".join(daily_snapshot.wait_for_current_keys(admin.client)):
        return f"{tasks}\n\nThese schedules have no snapshot with the new keys yet: {names}. Check the Snapshots page."
    return tasks


def _current_recovery_shares(site: Site, server: PrivateServer) -> list[str]:
    """Read the recovery key from the data, because the owner's copy may be stolen, or an attacker has replaced it."""
    with tempfile.NamedTemporaryFile(dir=site.config) as file:
        file.write(server.admin.client.request("GET", "sys/storage/raft/snapshot").body)
        file.flush()
        try:
            return asyncio.run(read_recovery_shares(site, Path(file.name)))
        except CaveauError as error:
            raise CommandError(f"The recovery key cannot be read: {error}") from None
