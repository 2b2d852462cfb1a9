"""``operator generate-root``: create a root token with a quorum of key shares."""

from __future__ import annotations

import base64
import secrets
import string
from typing import Any

from .. import files, terminal, values
from ..command import Arity, Command
from ..errors import CommandError
from ..flags import Flag
from ..http.client import APIError
from ..invocation import Invocation
from .operator_keys import read_pgp_keys, share_argument

_OUTPUT_FIELDS = ("nonce", "started", "progress", "required", "complete", "encoded_token", "encoded_root_token",
          "pgp_fingerprint", "otp", "otp_length")  # fmt: skip
_OTP_ALPHABET = string.digits + string.ascii_letters


def generate_root(run: Invocation) -> int:
    """Perform the step of root token generation that the flags select. Without such a flag, submit a key share."""
    flags = run.flags
    if flags.get_bool("generate-otp"):
        return _generate_otp(run)
    if flags.get_string("decode"):
        return _decode_token(run)
    if flags.get_bool("cancel"):
        with run.on_error("Error canceling root token generation"):
            _call_endpoint(run, "DELETE", "attempt")
        return run.echo("Success! Root token generation canceled (if it was started)")
    if flags.get_bool("init"):
        return _init(run)
    with run.on_error("Error getting root generation status"):
        status = _call_endpoint(run, "GET", "attempt")
    return _print_status(run, status) if flags.get_bool("status") else _submit_share(run, status)


def _call_endpoint(run: Invocation, method: str, part: str, body: Any = None) -> dict[str, Any]:
    """Call the generate-root endpoint ``part``, and return the response data (empty for DELETE).

    If Vault's unauthenticated endpoint is disabled (404 or 405), fall back to the one that requires a token.
    """
    endpoints = (
        ("generate-recovery-token",)
        if run.flags.get_bool("recovery-token")
        else ("generate-root", "generate-root-token")
    )
    for endpoint in endpoints:
        path = f"sys/{endpoint}/{part}"
        try:
            if method != "DELETE":
                return run.client.request_data(method, path, body=body)
            run.client.request(method, path)
            break
        except APIError as e:
            if e.status not in (404, 405) or endpoint == endpoints[-1]:
                raise
    return {}


def _init(run: Invocation) -> int:
    """Start a root token generation and print its status, which includes any generated OTP."""
    body = {"otp": run.flags.get_string("otp"), "pgp_key": "".join(read_pgp_keys(run, "pgp-key"))}
    with run.on_error("Error initializing root generation"):
        status = _call_endpoint(run, "PUT", "attempt", body)
    if run.is_table and status.get("otp"):
        terminal.warn(terminal.wrap(
            "A One-Time-Password has been generated for you and is shown in the OTP field. You will need this value to "
            "decode the resulting root token, so keep it safe."
        ))  # fmt: skip
    return _print_status(run, status)


def _submit_share(run: Invocation, status: dict[str, Any]) -> int:
    """Submit one key share, and print the new status. Raises CommandError if no generation is in progress."""
    if not status.get("started"):
        raise CommandError('No root generation is in progress. Start one with the "-init" flag.', 1)
    nonce = str(status.get("nonce") or "")
    share, nonce = share_argument(run, f"Operation nonce: {nonce}", nonce)
    with run.on_error("Error posting unseal key"):
        return _print_status(run, _call_endpoint(run, "PUT", "update", {"key": share, "nonce": nonce}))


def _print_status(run: Invocation, status: dict[str, Any]) -> int:
    """Print the progress of a root token generation, including the OTP and the encoded token if the response has
    them.
    """
    if not run.is_table:
        return run.print_data({key: status[key] for key in _OUTPUT_FIELDS if key in status})
    rows = [
        ("Nonce", status.get("nonce") or ""), ("Started", bool(status.get("started"))),
        ("Progress", f"{status.get('progress', 0)}/{status.get('required', 0)}"),
        ("Complete", bool(status.get("complete"))),
    ]  # fmt: skip
    for title, key in (("PGP Fingerprint", "pgp_fingerprint"), ("OTP", "otp"), ("OTP Length", "otp_length")):
        if status.get(key):
            rows.append((title, status[key]))
    if encoded := status.get("encoded_token") or status.get("encoded_root_token"):
        rows.append(("Encoded Token", encoded))
    return run.echo(values.format_columns([(title, values.to_text(value)) for title, value in rows]))


def _generate_otp(run: Invocation) -> int:
    """Generate and print a random OTP of the length that the server requires."""
    with run.on_error("Error getting root generation status"):
        length = int(_call_endpoint(run, "GET", "attempt").get("otp_length") or 0)
    if not length:
        raise CommandError("The server did not report the required OTP length")
    otp = "".join(secrets.choice(_OTP_ALPHABET) for _ in range(length))
    return run.print_field(otp, "otp", "answer") if run.is_table else run.print_data({"otp": otp, "otp_length": length})


def _decode_token(run: Invocation) -> int:
    """Decode the encoded root token in ``-decode`` by XORing it with ``-otp``, and print it."""
    encoded, otp = files.read_argument(run.flags.get_string("decode")), run.flags.get_string("otp")
    if not otp:
        raise CommandError("Missing otp: use -otp to supply it", 1)
    try:
        token = base64.b64decode(encoded + "=" * (-len(encoded) % 4), validate=True)
    except ValueError as e:
        raise CommandError(f"Error decoding root token: {e}", 1) from e
    key = otp.encode()
    if len(token) != len(key):
        raise CommandError(
            "Error decoding root token: error xoring token: length of byte slices is not equivalent: "
            f"{len(token)} != {len(key)}", 1
        )  # fmt: skip
    plain = bytes(a ^ b for a, b in zip(token, key, strict=True)).decode(errors="replace")
    terminal.make_output_private()
    return run.print_field(plain, "token", "answer") if run.is_table else run.print_data({"token": plain})


GENERATE_ROOT = Command(
    "generate-root",
    generate_root,
    "Generates a root token. Requires a quorum of unseal key shares, or recovery key shares with "
    "auto-unseal.\nIt also requires a token, unless the server's configuration has "
    'enable_unauthenticated_access = ["generate-root"].\n\n'
    "Start with -init, which prints a one-time password (OTP). Then run the command once "
    "for each share. After the\n"
    "last share, the command prints an encoded root token. Decode that token with -decode and -otp. To "
    "encrypt the\n"
    "root token with PGP instead of an OTP, use -pgp-key.\n\n"
    "    $ caveau operator generate-root -init\n"
    "    $ caveau operator generate-root\n"
    "    $ caveau operator generate-root -decode=... -otp=...",
    usage="[options] [KEY]",
    arity=Arity(0, 1),
    formats=True,
    flags=(
        Flag("cancel", "bool", "Cancel the root token generation, and discard the key shares provided so far."),
        Flag("decode", "string", 'Encoded root token to decode. Use "-" to read from standard input.'),
        Flag("generate-otp", "bool", "Only generate and print a one-time password (OTP) for use with -init."),
        Flag("init", "bool", "Start."),
        Flag("nonce", "string", "Nonce that was printed by -init. Required if KEY is given."),
        Flag("otp", "string", "One-time password (OTP) to use with -init or -decode."),
        Flag("pgp-key", "string", "File with a PGP key that encrypts the new root token.", placeholder="file"),
        Flag(
            "recovery-token", "bool", "For OpenBao: generate a recovery token for a server that runs in recovery mode."
        ),
        Flag("status", "bool", "Show the progress of the root token generation."),
    ),
)
