"""``read``, ``write``, ``patch``, ``delete``, ``list``, ``scan`` and ``unwrap``, for any path."""

from __future__ import annotations

import sys
from typing import Any

from .. import global_flags, mfa_prompt, pairs, values
from ..command import ONE, Arity, Command
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..http.client import APIError
from ..invocation import Invocation

AFTER = Flag("after", "string", "Start after this key in the listing. The key does not need to exist.")
LIMIT = Flag("limit", "int", "Maximum number of keys to list. The default is no limit.")
SNAPSHOT = Flag("snapshot-id", "string", "For Vault Enterprise: ID of the loaded snapshot to read from.")
FORCE = Flag("force", "bool", "Allow a write request without key=value pairs.", aliases=("f",))


def path_argument(text: str) -> str:
    """Strip surrounding whitespace and slashes from a path argument."""
    return text.strip().strip("/")


def data_argument(arguments: list[str]) -> dict[str, Any]:
    """Parse K=V arguments into a request body. Raises CommandError if they are invalid."""
    try:
        return pairs.parse(arguments)
    except pairs.PairError as e:
        raise CommandError(f"Failed to parse K=V data: {e}", 1) from e


def query_argument(arguments: list[str], description: str = "K=V data") -> dict[str, list[str]]:
    """Parse K=V arguments into query parameters. Raises CommandError, naming ``description``, if they are invalid."""
    try:
        return pairs.parse_query(arguments)
    except pairs.PairError as e:
        raise CommandError(f"Failed to parse {description}: {e}", 1) from e


def _snapshot_query(run: Invocation) -> dict[str, list[str]]:
    """Return the query parameter for ``-snapshot-id``, if it is set. A server without loaded snapshots rejects it."""
    return {"read_snapshot_id": [run.flags.get_string("snapshot-id")]} if run.flags.is_set("snapshot-id") else {}


def read(run: Invocation) -> int:
    """Run ``caveau read``: read an API path, with the other arguments as query parameters, and print the response or
    one field of it.
    """
    path = path_argument(run.args[0])
    query = query_argument(run.args[1:]) | _snapshot_query(run)
    if run.format == "raw":
        with run.on_error(f"Error reading: {path}"):
            body = run.echoing_client.request("GET", path, query=query).body
        sys.stdout.write(body.decode(errors="surrogateescape") + "\n")
        return 0
    with run.on_error(f"Error reading {path}"):
        secret = run.echoing_client.read(path, query)
    if secret is None:
        raise CommandError(f"No value found at {path}")
    return run.print_secret(secret, run.flags.get_string("field"))


def write(run: Invocation) -> int:
    return _write(run, "PUT")


_RESPONSE_PARTS = "data", "auth", "wrap_info"


def patch(run: Invocation) -> int:
    return _write(run, "PATCH")


def _write(run: Invocation, method: str) -> int:
    """Send the K=V arguments to the path with PUT or PATCH, complete any MFA challenge, and print the response."""
    path, arguments = path_argument(run.args[0]), run.args[1:]
    if not arguments and not run.flags.get_bool("force"):
        raise CommandError("Must supply data or use -force", 1)
    data = data_argument(arguments)
    with run.on_error(f"Error writing data to {path}"):
        secret = run.echoing_client.write(path, data) if method == "PUT" else run.echoing_client.patch(path, data)
        if secret is not None and mfa_prompt.is_required(secret):
            secret = mfa_prompt.validate(run, secret) or secret
    field = run.flags.get_string("field")
    if field and sys.stderr.isatty():  # a script may capture both streams as the value
        run.print_warnings(secret)
    if secret is not None and (field or not run.is_table or any(secret.get(part) for part in _RESPONSE_PARTS)):
        return run.print_secret(secret, field)
    if field:
        return 0  # print nothing, because a script would treat any output as the value
    run.print_warnings(secret)
    return run.print_success(f"Data written to: {path}")


def delete(run: Invocation) -> int:
    """Run ``caveau delete``: send a DELETE request to an API path, and print the response or a success message."""
    path = path_argument(run.args[0])
    query = query_argument(run.args[1:], "string list data")
    with run.on_error(f"Error deleting {path}"):
        secret = run.echoing_client.delete(path, query)
    if secret is None:
        return run.print_success(f"Data deleted (if it existed) at: {path}")
    return run.print_secret(secret, run.flags.get_string("field"))


def list_(run: Invocation) -> int:
    return list_keys(run, path_argument(run.args[0]), scan=False)


def scan(run: Invocation) -> int:
    return list_keys(run, path_argument(run.args[0]), scan=True)


def list_keys(run: Invocation, path: str, scan: bool) -> int:
    """List and print the keys under ``path``, recursively if ``scan`` is set. Returns the exit code."""
    after, limit = run.flags.get_string("after"), run.flags.get_int("limit")
    query: dict[str, Any] = {"after": after, "limit": limit if limit > 0 else -1} if after or limit > 0 else {}
    query |= _snapshot_query(run)
    with run.on_error(f"Error {'scanning' if scan else 'listing'} {path}"):
        secret = run.echoing_client.list(path, query, scan)
    if run.is_table and secret and secret.get("warnings") and secret.get("data") is None:
        run.print_warnings(secret)  # e.g. a warning to use "kv list" for this path
        return 0  # as in Vault
    return print_keys(run, secret, path)


def print_keys(run: Invocation, secret: Secret | None, path: str) -> int:
    """Print the keys of a LIST response. With ``-detailed``, add a column for each field of ``key_info``.

    If there are no keys, the command fails with exit code 2.
    """
    data = (secret or {}).get("data") or {}
    if secret and secret.get("wrap_info"):
        return run.print_secret(secret)
    if run.format in ("json", "yaml") and run.flags.get_bool("detailed") and secret:
        return run.print_secret(secret)
    key_names = data.get("keys")
    if not key_names:
        if not run.is_table:
            run.print_data({})
            return 2
        run.print_warnings(secret)
        raise CommandError(f"No value found at {path}")
    if not run.is_table:
        return run.print_data(key_names)
    run.print_warnings(secret)
    details = data.get("key_info") if run.flags.get_bool("detailed") else None
    if not details:
        return run.echo("\n".join(["Keys", "----", *sorted(key_names)]))
    columns = sorted({name for info in details.values() for name in info})
    body = [[key, *(values.to_text(details.get(key, {}).get(name)) for name in columns)] for key in key_names]
    return run.print_table(body, ["Keys", *columns])


def unwrap(run: Invocation) -> int:
    """Unwrap and print a wrapped response. Without a client token, authenticate with the wrapping token itself."""
    client = run.echoing_client
    token = run.args[0].strip() if run.args else ""
    body: dict[str, str] | None = {"token": token} if token else None
    if token and not client.settings.token:
        client, body = client.with_settings(token=token), None
    with run.on_error("Error unwrapping"):
        try:
            secret = client.write("sys/wrapping/unwrap", body)
        except APIError as e:
            if e.status != 404:
                raise
            secret = e.secret
    if secret is None:
        raise CommandError("Could not find wrapped response")
    return run.print_secret(secret, run.flags.get_string("field"))


READ = Command(
    "read", read,
    "Reads data from a path, such as a secret, dynamic credentials or configuration. K=V pairs are sent "
    "as query\n"
    "parameters.\n\n    $ caveau read database/creds/readonly",
    usage="[options] PATH [K=V...]", arity=Arity(1, None), flags=(SNAPSHOT,), formats=True, field=True, raw=True,
)  # fmt: skip

WRITE = Command(
    "write", write,
    'Writes data to a path. A value of the form @FILE is read from that file. The value "-" is read from '
    'standard\ninput. If @FILE or "-" is the only data argument, the input is parsed as a JSON '
    "object.\n\n    $ caveau write auth/userpass/users/ann password=-\n"
    "    $ caveau write -f transit/keys/orders",
    usage="[options] PATH [DATA K=V...]", arity=Arity(1, None), flags=(FORCE,), formats=True, field=True,
)  # fmt: skip

PATCH = Command(
    "patch", patch,
    'Updates part of the data at a path (JSON merge patch, RFC 7396). Specify the data as for "caveau '
    'write".\n\n    $ caveau patch pki/roles/web ttl=24h',
    usage="[options] PATH [DATA K=V...]", arity=Arity(1, None), flags=(FORCE,), formats=True, field=True,
)  # fmt: skip

DELETE = Command(
    "delete", delete,
    "Deletes the data at a path. The command also succeeds if the path has no data.\n\n"
    "    $ caveau delete auth/userpass/users/ann",
    usage="[options] PATH", arity=Arity(1, None, "at least 1"), formats=True, field=True,
)  # fmt: skip

LIST = Command(
    "list", list_,
    "Lists the keys under a path. A key that ends with / is a folder.\n\n    $ caveau list auth/userpass/users",
    usage="[options] PATH", arity=ONE, flags=(global_flags.DETAILED, AFTER, LIMIT, SNAPSHOT), formats=True,
)  # fmt: skip

SCAN = Command(
    "scan", scan,
    "Lists the keys under a path recursively.\n\n    $ caveau scan secret/metadata",
    usage="[options] PATH", arity=ONE, flags=(global_flags.DETAILED, AFTER, LIMIT), formats=True,
)  # fmt: skip

UNWRAP = Command(
    "unwrap", unwrap,
    "Unwraps a wrapping token and prints the wrapped response. A wrapping token can be used only once. "
    "If TOKEN is\n"
    "omitted, the CLI's current token is used as the wrapping token.\n\n"
    "    $ caveau unwrap hvs.CAESIJ...",
    usage="[options] [TOKEN]", arity=Arity(0, 1), formats=True, field=True,
)  # fmt: skip
