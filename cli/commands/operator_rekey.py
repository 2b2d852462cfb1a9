"""``operator rekey`` and ``operator rotate-keys``: replace the key shares.

The first uses Vault's endpoints. The second uses OpenBao's. The protocol is the same.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from .. import terminal, values
from ..command import Arity, Command
from ..errors import CommandError
from ..flags import Flag
from ..http.client import ClientError
from ..invocation import Invocation
from .operator_keys import read_pgp_keys, share_argument


class RekeyApi(NamedTuple):
    """The endpoints and wording that differ between ``rekey`` and ``rotate-keys``."""

    noun: str  # "rekey" or "rotation"
    init_method: str  # the method of the request to ``init``
    base: dict[str, str]  # the base path for each -target
    backup: dict[str, str]

    def path(self, run: Invocation) -> str:
        """Return the base API path for ``-target``. Raises CommandError if the target is unknown."""
        target = run.flags.get_string("target").lower()
        base = self.base.get(target)
        if base is None:
            raise CommandError(f"Unknown target: {run.flags.get_string('target')}", 1)
        return base


# The status fields for JSON and YAML output, in the Vault CLI's order, with defaults for missing values.
_STATUS_DEFAULTS: dict[str, Any] = {
    "nonce": "", "started": False, "t": 0, "n": 0, "progress": 0, "required": 0, "pgp_fingerprints": None,
    "backup": False, "verification_required": False, "verification_nonce": "",
}  # fmt: skip
_VERIFY_STATUS_DEFAULTS: dict[str, Any] = {"nonce": "", "started": False, "t": 0, "n": 0, "progress": 0}

_LEAK_ADVICE = 'Tokens stay valid. If the old keys have leaked, run "caveau operator lockdown".'
_LOST_SHARES_ADVICE = (
    "If nobody has received the new keys, the old keys are still valid: cancel the operation with -cancel, and start "
    "again."
)
_UNCONFIRMED_ADVICE = (
    "It is not known whether the new keys are valid, so keep both the old and the new ones. If -status still shows "
    "this operation, the old keys are valid: cancel it with -cancel, and start again."
)

REKEY_API = RekeyApi(
    "rekey", "PUT",
    {"barrier": "sys/rekey", "recovery": "sys/rekey-recovery-key"},
    {"barrier": "sys/rekey/backup", "recovery": "sys/rekey/recovery-key-backup"},
)  # fmt: skip
ROTATE_API = RekeyApi(
    "rotation", "POST",
    {"barrier": "sys/rotate/root", "recovery": "sys/rotate/recovery"},
    {"barrier": "sys/rotate/root/backup", "recovery": "sys/rotate/recovery/backup"},
)  # fmt: skip


def run_operation(run: Invocation, api: RekeyApi) -> int:
    """Perform the rekey step that the flags select. Without such a flag, submit a key share."""
    base, verify = api.path(run), run.flags.get_bool("verify")
    flags = run.flags
    if flags.get_bool("backup-delete"):
        return _backup_delete(run, api)
    if flags.get_bool("backup-retrieve"):
        return _backup_retrieve(run, api)
    if flags.get_bool("cancel"):
        return _cancel(run, api, f"{base}/{'verify' if verify else 'init'}")
    if flags.get_bool("init"):
        return _init(run, api, base)
    if flags.get_bool("status"):
        with run.on_error(f"Error reading {api.noun} status"):
            status = run.client.request_data("GET", f"{base}/{'verify' if verify else 'init'}")
        return _show_status(run, status, verify)
    return _submit_share(run, api, base, verify)


def _init(run: Invocation, api: RekeyApi, base: str) -> int:
    """Start a rekey and print its status, with a warning if the new keys will not be PGP-encrypted."""
    keys = read_pgp_keys(run, "pgp-keys")
    body: dict[str, Any] = {
        "secret_shares": run.flags.get_int("key-shares"),
        "secret_threshold": run.flags.get_int("key-threshold"),
        "pgp_keys": keys or None,
        "backup": run.flags.get_bool("backup"),
        "require_verification": run.flags.get_bool("verify"),
    }
    if base == ROTATE_API.base["recovery"]:
        body["verify_delivery"] = True  # A server without recovery keys returns the first ones immediately.
    with run.on_error(f"Error initializing {api.noun}"):
        response = run.client.request_secret(api.init_method, f"{base}/init", body=body)  # may have no body
    if (result := (response or {}).get("data") or {}).get("complete"):
        requested = {"n": body["secret_shares"], "t": body["secret_threshold"]}
        return _deliver_keys(run, api, requested | {"verification_required": body["require_verification"]}, result)
    with run.on_error(f"Error initializing {api.noun}"):
        status = run.client.request_data("GET", f"{base}/init")
    if run.is_table:
        print()
    if not keys:
        terminal.warn(terminal.wrap(
            "WARNING! The new keys are shown only once, and cannot be recovered if you lose them. To prevent that, "
            "cancel, and start again with -pgp-keys and -backup. The server then keeps the encrypted keys until they "
            "are deleted with -backup-delete."
        ))  # fmt: skip
    return _show_status(run, status, verify=False)


def _submit_share(run: Invocation, api: RekeyApi, base: str, verify: bool) -> int:
    """Submit one key share to a rekey or its verification, and print the progress or the final result."""
    part = "verify" if verify else "init"
    with run.on_error(f"Error getting {api.noun} status"):
        status = run.client.request_data("GET", f"{base}/{part}", preflight=True)
    if not status.get("started"):
        raise CommandError(f'No {api.noun} is in progress. Start one with the "-init" flag.', 1)
    nonce = str(status.get("nonce") or "")
    line = f"{'Rekey verification' if verify else 'Rekey'} operation nonce: {nonce}"
    if api is ROTATE_API:
        line = f"{'rotation verification' if verify else 'rotation'} nonce: {nonce}"
    share, nonce = share_argument(run, line, nonce)
    body: dict[str, Any] = {"key": share, "nonce": nonce}
    if not verify:
        # Sent with every share, because another holder's share can make this one the last. Requesting verification
        # in -init would leave Vault's CLI, if it submits the last share, with keys that never become valid.
        body["verify_delivery"] = True
    try:
        with run.on_error("Error posting unseal key"):
            result = run.client.request_data("PUT", f"{base}/{'verify' if verify else 'update'}", body=body)
    except CommandError:
        if not verify and _awaits_verification(run, base):
            terminal.error("\n" + terminal.wrap(_LOST_SHARES_ADVICE))
        raise
    if result.get("complete"):
        return _print_verified(run, result) if verify else _deliver_keys(run, api, status, result)
    with run.on_error(f"Error getting {api.noun} status"):
        status = run.client.request_data("GET", f"{base}/{part}")
    return _show_status(run, status, verify)


def _awaits_verification(run: Invocation, base: str) -> bool:
    """Return whether the server has created new shares that are not valid yet. False if it cannot be reached."""
    try:
        return bool(run.client.request_data("GET", f"{base}/init").get("verification_nonce"))
    except ClientError:
        return False


def _deliver_keys(run: Invocation, api: RekeyApi, status: dict[str, Any], result: dict[str, Any]) -> int:
    """Print the new shares. If the server waits only for their delivery, then activate them by sending them back."""
    awaits_delivery = result.get("verification_required") and not status.get("verification_required")
    if not awaits_delivery:
        return run.print_once(lambda: _show_keys(run, result) or _show_advice(run, status, result))
    nonce = result.pop("verification_nonce")
    result["verification_required"] = False  # Scripts must not start a verification of their own.
    if api is ROTATE_API:
        result["verification_nonce"] = ""
    is_lost = terminal.is_output_discarded() and not result.get("backup")
    if is_lost or run.print_once(lambda: _show_keys(run, result)):
        raise CommandError("The new keys are not valid, because printing them failed. Use -cancel, and start again.", 1)
    client = run.client.with_settings(retries=0)  # the server would reject a share that it has already counted
    try:
        with run.on_error("Error activating the new keys"):
            for share in result["keys"][: status["t"]]:
                verified = client.request_data("PUT", f"{api.path(run)}/verify", body={"key": share, "nonce": nonce})
            if not verified.get("complete"):
                raise CommandError("The server has not activated the new keys.")
    except BaseException:
        terminal.error(terminal.wrap(_UNCONFIRMED_ADVICE))
        raise
    if not run.is_table:
        for warning in verified.get("warnings") or []:
            terminal.warn(terminal.wrap(warning))
    return _show_advice(run, status, result | {"warnings": verified.get("warnings")})


def _cancel(run: Invocation, api: RekeyApi, path: str) -> int:
    """Cancel the rekey or key rotation in progress at the API path ``path``, sending ``-nonce`` if it is set."""
    nonce = run.flags.get_string("nonce")
    with run.on_error(f"Error canceling {api.noun}"):
        run.client.request("DELETE", path, body={"nonce": nonce} if nonce else None)
    return run.echo(f"Success! Canceled {'rekeying' if api is REKEY_API else 'rotation'} (if it was started)")


def _backup_delete(run: Invocation, api: RekeyApi) -> int:
    """Delete the server's backup of the PGP-encrypted key shares that ``-target`` selects."""
    with run.on_error(f"Error deleting {api.noun} backed up keys"):
        run.client.delete(api.backup[run.flags.get_string("target").lower()])
    return run.echo("Success! Deleted backed up keys (if they existed)")


def _backup_retrieve(run: Invocation, api: RekeyApi) -> int:
    """Print the server's backup of the PGP-encrypted key shares that ``-target`` selects. Raises CommandError if there
    is none.
    """
    with run.on_error(f"Error retrieving {api.noun} backed up keys"):
        secret = run.echoing_client.read(api.backup[run.flags.get_string("target").lower()])
    if secret is None:
        raise CommandError("No backed up keys found")
    return run.print_secret(secret)


def _show_status(run: Invocation, status: dict[str, Any], verify: bool) -> int:
    """Print the progress of a rekey or, if ``verify`` is set, of the verification of the new key shares."""
    if not run.is_table:
        return run.print_data(
            {
                key: status.get(key, default)
                for key, default in (_VERIFY_STATUS_DEFAULTS if verify else _STATUS_DEFAULTS).items()
            }
        )
    rows: list[tuple[str, Any]] = []
    if verify:
        rows += [
            ("Started", bool(status.get("started"))), ("New Shares", status.get("n")),
            ("New Threshold", status.get("t")), ("Verification Nonce", status.get("nonce") or ""),
            ("Verification Progress", f"{status.get('progress', 0)}/{status.get('t', 0)}"),
        ]  # fmt: skip
    else:
        rows += [("Nonce", status.get("nonce") or ""), ("Started", bool(status.get("started")))]
        if status.get("started"):
            rows += [
                ("Progress", f"{status.get('progress', 0)}/{status.get('required', 0)}"),
                ("New Shares", status.get("n")), ("New Threshold", status.get("t")),
                ("Verification Required", bool(status.get("verification_required"))),
            ]  # fmt: skip
            if status.get("verification_nonce"):
                rows.append(("Verification Nonce", status["verification_nonce"]))
        if status.get("pgp_fingerprints"):
            rows += [("PGP Fingerprints", status["pgp_fingerprints"]), ("Backup", bool(status.get("backup")))]
    return run.print_table([(title, values.to_text(value)) for title, value in rows])


def _show_keys(run: Invocation, result: dict[str, Any]) -> int:
    if not run.is_table:
        return run.print_data(result)
    fingerprints = result.get("pgp_fingerprints") or []
    lines = [""]
    for number, key in enumerate(result.get("keys_base64") or [], 1):
        if number <= len(fingerprints):
            lines.append(f"Key {number} fingerprint: {fingerprints[number - 1]}; value: {key}")
        else:
            lines.append(f"Key {number}: {key}")
    return run.echo("\n".join([*lines, "", f"Operation nonce: {result.get('nonce', '')}"]))


def _show_advice(run: Invocation, status: dict[str, Any], result: dict[str, Any]) -> int:
    """In the table format, print whether the new shares are valid, and what to do with them."""
    if not run.is_table:
        return 0
    lines = [""]
    shares, threshold = status.get("n"), status.get("t")
    if result.get("verification_required"):
        lines.append(terminal.wrap(
            f"New keys were created: {shares} shares, threshold {threshold}. They are not valid yet. Provide "
            f"{threshold} of them with -verify to prove that you have them. Until then, the old keys stay valid. "
            "Verification nonce: "
            f"{result.get('verification_nonce', '')}"
        ))  # fmt: skip
    elif result.get("warnings"):
        lines += map(terminal.wrap, result["warnings"])
    else:
        is_recovery = run.flags.get_string("target").lower() == "recovery"
        occasion = (
            "for generate-root, a rekey or a lockdown" if is_recovery else "whenever the server starts or is sealed"
        )
        lines.append(terminal.wrap(
            f"The keys are now {shares} key shares with a key threshold of {threshold}. Store the shares safely "
            f"in separate places: {occasion}, {threshold} of them are needed. The old shares are no longer valid."
        ))  # fmt: skip
    if result.get("backup"):
        lines += ["", terminal.wrap(
            "The server keeps a copy of the encrypted keys until it is deleted with -backup-delete."
        )]  # fmt: skip
    if not result.get("verification_required"):
        lines += ["", _LEAK_ADVICE]
    return run.echo("\n".join(lines))


def _print_verified(run: Invocation, result: dict[str, Any]) -> int:
    """Report that the new key shares were verified and are now active."""
    if not run.is_table:
        return run.print_data(result)
    for warning in result.get("warnings") or []:
        terminal.warn(terminal.wrap(warning))
    return run.echo("\n" + terminal.wrap(
        f"Success! The new keys were verified (operation nonce {result.get('nonce', '')}). They are valid now, and the "
        "old keys are not."
    ) + f"\n\n{_LEAK_ADVICE}")  # fmt: skip


_FLAGS = (
    Flag("backup", "bool", "Keep a backup of the new PGP-encrypted key shares on the server."),
    Flag("backup-delete", "bool", "Delete the backup of the PGP-encrypted key shares."),
    Flag("backup-retrieve", "bool", "Show the backup of the PGP-encrypted key shares."),
    Flag("cancel", "bool", "Cancel the operation, and discard the key shares provided so far."),
    Flag("init", "bool", "Start."),
    Flag(
        "key-shares", "int", "Number of new unseal or recovery key shares. The default is 5.", default=5, aliases=("n",)
    ),
    Flag(
        "key-threshold",
        "int",
        "Number of new key shares required to reconstruct the unseal or recovery key. The default is 3.",
        default=3,
        aliases=("t",),
    ),
    Flag("nonce", "string", "Nonce that was printed by -init. Required if KEY is given."),
    Flag(
        "pgp-keys",
        "string",
        "Files with PGP public keys that encrypt the new key shares, separated by commas.",
        placeholder="file,...",
    ),
    Flag("status", "bool", "Show the progress of the current operation."),
    Flag(
        "target",
        "string",
        'Keys to replace: "barrier" (unseal keys) or "recovery" (recovery keys). The default is barrier.',
        default="barrier",
    ),
    Flag(
        "verify",
        "bool",
        "With -init, require verification of the new key shares before they replace the current shares. "
        "Without -init, apply the command to the pending verification.",
    ),
)

REKEY = Command(
    "rekey", lambda run: run_operation(run, REKEY_API),
    "Replaces the unseal keys. Requires a quorum of the current unseal key shares. Start with -init, "
    "then run the\n"
    'command once for each share. If KEY is omitted, the command prompts for the share. If KEY is "-", '
    "the share is\n"
    "read from standard input. The old shares stay valid until the command has printed the new ones.\n\n"
    'It also requires a token, unless the server\'s configuration has enable_unauthenticated_access = ["rekey"].\n\n'
    f"{_LEAK_ADVICE}\n\n"
    "    $ caveau operator rekey -init -key-shares=5 -key-threshold=3\n"
    "    $ caveau operator rekey",
    usage="[options] [KEY]", arity=Arity(0, 1), flags=_FLAGS, formats=True,
)  # fmt: skip

ROTATE_KEYS = Command(
    "rotate-keys", lambda run: run_operation(run, ROTATE_API),
    'Replaces the unseal keys. This command works like "caveau operator rekey", but uses the '
    "endpoints of\nOpenBao, which always require a token.\n\n"
    "    $ caveau operator rotate-keys -init -key-shares=5 -key-threshold=3\n"
    "    $ caveau operator rotate-keys",
    usage="[options] [KEY]", arity=Arity(0, 1), flags=_FLAGS, formats=True,
)  # fmt: skip
