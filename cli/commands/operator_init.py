"""``operator init``: create the keys of a new server."""

from __future__ import annotations

from typing import Any

from .. import terminal
from ..command import Command
from ..flags import Flag
from ..http.client import ClientError
from ..invocation import Invocation
from .operator_keys import read_pgp_keys

DEFAULT_SHARES, DEFAULT_THRESHOLD = 5, 3

_OUTPUT_FIELDS = ("unseal_keys_b64", "unseal_keys_hex", "unseal_shares", "unseal_threshold", "recovery_keys_b64",
          "recovery_keys_hex", "recovery_keys_shares", "recovery_keys_threshold", "root_token")  # fmt: skip


def init(run: Invocation) -> int:
    """Initialize the server, and print its key shares and root token. With ``-status``, only report the state."""
    if run.flags.get_bool("status"):
        return _print_init_status(run)
    body = _build_init_body(run)
    with run.on_error("Error initializing"):
        response: dict[str, Any] = run.client.request_data("PUT", "sys/init", body=body)
    result = {
        "unseal_keys_b64": response.get("keys_base64") or [],
        "unseal_keys_hex": response.get("keys") or [],
        "unseal_shares": body["secret_shares"],
        "unseal_threshold": body["secret_threshold"],
        "recovery_keys_b64": response.get("recovery_keys_base64"),
        "recovery_keys_hex": response.get("recovery_keys"),
        "recovery_keys_shares": body["recovery_shares"],
        "recovery_keys_threshold": body["recovery_threshold"],
        "root_token": response.get("root_token") or "",
    }
    return run.print_once(
        lambda: (
            _print_keys(run, result) if run.is_table else run.print_data({key: result[key] for key in _OUTPUT_FIELDS})
        )
    )


def _print_init_status(run: Invocation) -> int:
    """Print whether the server is initialized. Returns 0 if it is, and otherwise 2."""
    with run.on_error("Error checking init status"):
        initialized = bool(run.client.request_data("GET", "sys/init").get("initialized"))
    if run.is_table:
        run.echo(f"Vault is {'' if initialized else 'not '}initialized")
    else:
        run.print_data({"Initialized": initialized})
    return 0 if initialized else 2


def _build_init_body(run: Invocation) -> dict[str, Any]:
    """Build the body for ``sys/init`` from the flags.

    The default of 5 shares with a threshold of 3 applies to the recovery key with auto-unseal, and otherwise to the
    unseal key.
    """
    flags = run.flags
    recovery = _uses_auto_unseal(run)

    def number(flag: str, default: int, applies: bool) -> int:
        return flags.get_int(flag) if flags.is_set(flag) else default if applies else 0

    return {
        "secret_shares": number("key-shares", DEFAULT_SHARES, not recovery),
        "secret_threshold": number("key-threshold", DEFAULT_THRESHOLD, not recovery),
        "pgp_keys": read_pgp_keys(run, "pgp-keys") or None,
        "recovery_shares": number("recovery-shares", DEFAULT_SHARES, recovery),
        "recovery_threshold": number("recovery-threshold", DEFAULT_THRESHOLD, recovery),
        "recovery_pgp_keys": read_pgp_keys(run, "recovery-pgp-keys") or None,
        "root_token_pgp_key": "".join(read_pgp_keys(run, "root-token-pgp-key")),
    }


def _uses_auto_unseal(run: Invocation) -> bool:
    """Return whether the server uses auto-unseal, or False if its seal status cannot be read."""
    try:
        return bool(run.client.request_data("GET", "sys/seal-status", preflight=True).get("recovery_seal"))
    except ClientError:
        return False  # the init request will report the problem


def _print_keys(run: Invocation, result: dict[str, Any]) -> int:
    """Print the key shares and the root token, with advice on storing them."""
    keys, recovery = result["unseal_keys_b64"], result["recovery_keys_b64"] or []
    lines = [f"Unseal Key {number}: {key}" for number, key in enumerate(keys, 1)]
    lines += [f"Recovery Key {number}: {key}" for number, key in enumerate(recovery, 1)]
    lines += ["", f"Initial Root Token: {result['root_token']}", ""]
    shares, threshold = result["unseal_shares"], result["unseal_threshold"]
    if recovery:
        lines += ["Success! Vault is initialized", "", terminal.wrap(
            f"Recovery key initialized with {result['recovery_keys_shares']} key shares and a key threshold of "
            f"{result['recovery_keys_threshold']}. Store the shares safely in separate places. They cannot unseal the "
            "server, but authorize operations such as generating a root token."
        )]  # fmt: skip
    else:
        lines += [terminal.wrap(
            f"Vault initialized with {shares} key shares and a key threshold of {threshold}. Store the shares safely "
            f"in separate places: whenever the server starts or is sealed, {threshold} of them are needed to unseal it."
        ), "", terminal.wrap(
            f"The server does not store the shares, and shows them only now. Without {threshold} of them, all data is "
            'lost. To replace them, use "caveau operator rekey" with enough of the old shares.'
        )]  # fmt: skip
    return run.echo("\n".join(lines))


INIT = Command(
    "init",
    init,
    "Initializes a server. The command generates the encryption keys, the unseal key shares and the "
    "initial root\n"
    "token. A server can be initialized only once.\n\n"
    "    $ caveau operator init -key-shares=3 -key-threshold=2",
    formats=True,
    flags=(
        Flag("key-shares", "int", "Number of shares of the unseal key. The default is 5.", aliases=("n",)),
        Flag(
            "key-threshold",
            "int",
            "Number of unseal key shares required to unseal the server. The default is 3.",
            aliases=("t",),
        ),
        Flag(
            "pgp-keys",
            "string",
            "Files with PGP public keys that encrypt the unseal key shares, separated by commas. Specify "
            "one file per share.",
            placeholder="file,...",
        ),
        Flag(
            "recovery-pgp-keys",
            "string",
            "Files with PGP public keys that encrypt the recovery key shares, separated by commas. "
            "Specify one file per share.",
            placeholder="file,...",
        ),
        Flag(
            "recovery-shares", "int", "Number of recovery key shares. Applies only with auto-unseal. The default is 5."
        ),
        Flag(
            "recovery-threshold",
            "int",
            "Number of recovery key shares required to authorize an operation, such as generating a root "
            "token. The default is 3.",
        ),
        Flag("root-token-pgp-key", "string", "File with a PGP key that encrypts the root token.", placeholder="file"),
        Flag("stored-shares", "int", "Ignored. Accepted for compatibility with Vault."),
        Flag("status", "bool", "Only show whether the server is initialized (exit code 0) or not (exit code 2)."),
    ),
)
