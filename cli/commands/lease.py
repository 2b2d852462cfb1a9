"""``lease``: leases of credentials and other secrets."""

from __future__ import annotations

from ...common import durations
from .. import terminal
from ..command import ONE, Arity, Command, Group
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation


def lookup(run: Invocation) -> int:
    """Run ``lease lookup``: print the server's information about the lease whose ID is the argument."""
    lease = _lease_id_argument(run)
    with run.on_error(f"error looking up lease id {lease}"):
        secret = run.echoing_client.write("sys/leases/lookup", {"lease_id": lease})
    return run.print_secret(secret or {})


def renew(run: Invocation) -> int:
    """Run ``lease renew``: request an extension of a lease by ``-increment``, and print the renewed lease."""
    lease = _lease_id_argument(run)
    increment = durations.to_seconds(run.flags.get_int("increment"))
    with run.on_error(f"Error renewing {lease}"):
        secret = run.echoing_client.write("sys/leases/renew", {"increment": increment, "lease_id": lease})
    return run.print_secret(secret or {})


def revoke(run: Invocation) -> int:
    """Run ``lease revoke``: revoke one lease or, with ``-prefix``, all under a prefix. Revocations are only queued
    unless ``-sync`` or ``-force`` is set.
    """
    lease = run.args[0].strip()
    force, prefix, sync = (run.flags.get_bool(name) for name in ("force", "prefix", "sync"))
    if force and not prefix:
        raise CommandError("Specifying -force requires also specifying -prefix", 1)
    if force:
        terminal.warn(terminal.wrap(
            "Warning! Force-removing leases can cause Caveau to become out of sync with secret engines!"
        ))  # fmt: skip
        with run.on_error(f"Error force revoking leases with prefix {lease}"):
            run.client.write(f"sys/leases/revoke-force/{lease}")
        return run.echo(f"Success! Force revoked any leases with prefix: {lease}")
    error_prefix = f"Error revoking leases with prefix {lease}" if prefix else f"Error revoking lease {lease}"
    with run.on_error(error_prefix):
        run.client.write(f"sys/leases/revoke{'-prefix' if prefix else ''}/{lease}", {"sync": sync})
    if not sync:
        return run.echo("All revocation operations queued successfully!")
    if prefix:
        return run.echo(f"Success! Revoked any leases with prefix: {lease}")
    return run.echo(f"Success! Revoked lease: {lease}")


def _lease_id_argument(run: Invocation) -> str:
    """Return the lease ID argument. Raises CommandError unless there is exactly one argument."""
    if not run.args:
        raise CommandError("Missing ID!", 1)
    if len(run.args) > 1:
        raise CommandError(f"Too many arguments (expected 1, got {len(run.args)})", 1)
    return run.args[0].strip()


LEASE = Group(
    "lease",
    "Manages leases. When a lease expires, the server revokes the associated credentials or token.",
    (
        Command(
            "lookup",
            lookup,
            "Shows a lease and its remaining lifetime.\n\n    $ caveau lease lookup database/creds/readonly/2f6a614c",
            summary="Show a lease",
            usage="ID",
            arity=Arity(0, None),
            formats=True,
        ),
        Command(
            "renew",
            renew,
            "Renews a lease, if it is renewable.\n\n"
            "    $ caveau lease renew -increment=1h database/creds/readonly/2f6a614c",
            summary="Renew a lease",
            usage="[options] ID",
            arity=Arity(0, None),
            formats=True,
            flags=(
                Flag(
                    "increment",
                    "duration",
                    'Requested TTL, measured from now, such as "30s" or "5m". The server may grant a shorter TTL.',
                    aliases=("i",),
                ),
            ),
        ),
        Command(
            "revoke",
            revoke,
            "Revokes a lease, or all leases under a prefix.\n\n    $ caveau lease revoke -prefix database/creds",
            summary="Revoke leases",
            usage="[options] ID",
            arity=ONE,
            flags=(
                Flag(
                    "force",
                    "bool",
                    "Delete the leases even if their revocation fails. Requires -prefix.",
                    aliases=("f",),
                ),
                Flag("prefix", "bool", "Treat ID as a prefix, and revoke all leases that match the prefix."),
                Flag("sync", "bool", "Wait until the revocation is complete."),
            ),
        ),
    ),
)
