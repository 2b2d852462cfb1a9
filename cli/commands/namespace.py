"""``namespace``: create, list, lock, seal and delete namespaces."""

from __future__ import annotations

from typing import Any

from .. import envelope, files, global_flags, terminal, values
from ..command import ONE, Arity, Command, Group
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..http.client import response_data
from ..invocation import Invocation
from .data import path_argument
from .operator_keys import read_pgp_keys
from .status import show_seal_status

METADATA = Flag("custom-metadata", "key=value", "Custom metadata of the namespace; may be repeated.")


def create(run: Invocation) -> int:
    """Run ``namespace create``: create and print a namespace. If it has its own seal, also print its unseal key
    shares.
    """
    flags = run.flags
    path = path_argument(run.args[0])
    body: dict[str, Any] = {"custom_metadata": flags.get_pairs("custom-metadata")}
    if seal := _seal_stanza(run):
        body["seal"] = seal
    with run.on_error("Error creating namespace"):
        secret = run.client.write(f"sys/namespaces/{path}", body, "POST")
    data = dict((secret or {}).get("data") or {})
    shares = data.pop("key_shares", None)

    def show() -> int:
        if shares and run.is_table and not flags.get_string("field"):
            _show_shares(shares, flags.get_int("key-threshold"))
        return _print_namespace(run, secret, data if run.is_table else (secret or {}).get("data") or {})

    return run.print_once(show) if shares else show()


def _seal_stanza(run: Invocation) -> str:
    """Return the HCL seal stanza from the ``-seal`` file or from the key share flags, or "" if none is set."""
    flags = run.flags
    if path := flags.get_string("seal"):
        try:
            return files.read_text(path)
        except files.Unreadable as e:
            raise CommandError(f"Error reading seal config file: {e}") from e
    settings = [f"{name} = {flags.get_int(flag)}" for name, flag in (("shares", "key-shares"),
                ("threshold", "key-threshold")) if flags.is_set(flag)]  # fmt: skip
    if keys := read_pgp_keys(run, "pgp-keys"):
        settings.append("pgp_keys = [" + ", ".join(f'"{key}"' for key in keys) + "]")
    return 'seal "shamir" {\n' + "".join(f"    {line}\n" for line in settings) + "}" if settings else ""


def _show_shares(shares: list[str], threshold: int) -> None:
    """Print a new namespace's unseal key shares, and how many of them are needed to unseal it."""
    for number, share in enumerate(shares, 1):
        print(f"Unseal Key {number}: {share}")
    print("\n" + terminal.wrap(
        f"Namespace initialized with {len(shares)} key shares and a key threshold of {threshold}. Store the "
        f"shares safely in separate places: after the namespace is sealed, {threshold} of them are needed to unseal it."
    ) + "\n")  # fmt: skip


def patch(run: Invocation) -> int:
    """Run ``namespace patch``: set or remove custom metadata keys of a namespace, and print the result."""
    path = path_argument(run.args[0])
    removed = run.flags.get_strings("remove-custom-metadata")
    metadata: dict[str, Any] = dict(run.flags.get_pairs("custom-metadata")) | dict.fromkeys(removed)
    if not metadata:
        raise CommandError("Must supply at least one of -custom-metadata or -remove-custom-metadata", 1)
    with run.on_error("Error patching namespace"):
        secret = run.client.patch(f"sys/namespaces/{path}", {"custom_metadata": metadata})
    return _print_namespace(run, secret, (secret or {}).get("data") or {})


def lookup(run: Invocation) -> int:
    """Run ``namespace lookup``: print the details of a namespace. Raises CommandError if it does not exist."""
    with run.on_error("Error looking up namespace"):
        secret = run.client.read(f"sys/namespaces/{path_argument(run.args[0])}")
    if secret is None:
        raise CommandError("Namespace not found")
    return _print_namespace(run, secret, secret.get("data") or {})


def delete(run: Invocation) -> int:
    """Run ``namespace delete``: request the deletion of a namespace, and report whether it is scheduled or complete."""
    path = path_argument(run.args[0])
    with run.on_error("Error deleting namespace"):
        secret = run.client.delete(f"sys/namespaces/{path}")
    if secret and ((secret.get("data") or {}).get("status") or "") == "in-progress":
        return run.echo(f"Success! Namespace deletion scheduled: {path}/")
    if secret and secret.get("warnings"):
        terminal.warn("\n".join(secret["warnings"]))
        return 0
    return run.echo(f"Success! Namespace deleted (if it existed): {path}/")


def delete_sealed(run: Invocation) -> int:
    """Run ``namespace delete-sealed``: delete a sealed namespace without unsealing it."""
    path = path_argument(run.args[0])
    with run.on_error("Error deleting sealed namespace"):
        run.client.delete(
            f"sys/namespaces/{path}/delete-sealed", {"force": "true"} if run.flags.get_bool("force") else None
        )
    return run.echo(f"Success! Sealed namespace deleted: {path}/")


def list_(run: Invocation) -> int:
    return _list(run, scan=False)


def scan(run: Invocation) -> int:
    return _list(run, scan=True)


def _list(run: Invocation, scan: bool) -> int:
    """Print the child namespaces, or all descendants if ``scan`` is set. It is an error if there are none."""
    with run.on_error(f"Error {'scanning' if scan else 'listing'} namespaces"):
        data = response_data(run.client.list("sys/namespaces", scan=scan))
    paths = data.get("keys") or []
    if not paths:
        if not run.is_table:
            run.print_data({})
            return 2
        raise CommandError("No namespaces found")
    if not run.is_table:
        return run.print_data(values.sort_keys(data.get("key_info")) if run.flags.get_bool("detailed") else paths)
    if not run.flags.get_bool("detailed"):
        return run.echo("\n".join(["Keys", "----", *paths]))
    details = data.get("key_info") or {}
    names = sorted({name for info in details.values() for name in info})
    return run.print_table(
        [[key, *(values.to_text((details.get(key) or {}).get(name)) for name in names)] for key in paths],
        ["Keys", *names],
    )


def lock(run: Invocation) -> int:
    """Lock the API of a namespace, and print the unlock key."""
    suffix = f"/{path_argument(run.args[0])}" if run.args else ""
    with run.on_error("Error locking namespace"):
        secret = run.echoing_client.write(f"sys/namespaces/api-lock/lock{suffix}") or {}
    if secret.get("wrap_info"):
        return run.print_once(lambda: run.print_secret(secret))
    data = secret.get("data") or {}
    advice = terminal.wrap(
        "Namespace is now locked. Keep the unlock key safe: it unlocks the namespace. Unlocking without it "
        "requires the sudo capability."
    )
    text = f"Unlock Key: {data.get('unlock_key', '')}\n\n{advice}"
    return run.print_once(lambda: run.echo(text) if run.is_table else run.print_data(data))


def unlock(run: Invocation) -> int:
    """Run ``namespace unlock``: remove the API lock from the current namespace, or from the one in the argument, using
    ``-unlock-key``.
    """
    suffix = f"/{path_argument(run.args[0])}" if run.args else ""
    with run.on_error("Error unlocking namespace"):
        secret = run.client.write(
            f"sys/namespaces/api-lock/unlock{suffix}", {"unlock_key": run.flags.get_string("unlock-key")}
        )
    if secret and secret.get("warnings"):
        terminal.warn("\n".join(secret["warnings"]))
        return 0
    return run.print_success("Namespace unlocked")


def seal(run: Invocation) -> int:
    """Run ``namespace seal``: seal the namespace in the argument."""
    path = path_argument(run.args[0])
    with run.on_error("Error sealing"):
        run.client.write(f"sys/namespaces/{path}/seal")
    return run.echo(f'Success! Namespace "{path}" is sealed.')


def seal_status(run: Invocation) -> int:
    """Print the seal status of the namespace in the argument."""
    with run.on_error("Error reading seal status"):
        status = run.client.request_data("GET", f"sys/namespaces/{path_argument(run.args[0])}/seal-status")
    return show_seal_status(run, status, {}, run.flags.get_string("field"))


def unseal(run: Invocation) -> int:
    """Run ``namespace unseal``: submit one key share for a namespace, or discard the submitted shares with ``-reset``.
    Print the resulting seal status.
    """
    from .operator_unseal import key_argument

    path = path_argument(run.args[0])
    reset = run.flags.get_bool("reset")
    body = {"key": "" if reset else key_argument(run, run.args[1:]), "reset": reset}
    with run.on_error("Error unsealing"):
        status = run.client.request_data("PUT", f"sys/namespaces/{path}/unseal", body=body)
    return show_seal_status(run, status, {})


def _print_namespace(run: Invocation, secret: Secret | None, data: dict[str, Any]) -> int:
    """Print ``data`` as a single field, as JSON or YAML, or as a table preceded by the warnings in ``secret``."""
    if field := run.flags.get_string("field"):
        return run.print_field(data.get(field), field, "map")
    if not run.is_table:
        return run.print_data(values.sort_keys(data))
    run.print_warnings(secret)
    return run.print_table(envelope.data_rows(data))


NAMESPACE = Group(
    "namespace",
    "Manages namespaces: isolated environments with their own mounts, policies and tokens.",
    (
        Command(
            "create",
            create,
            "Creates a namespace.\n\n    $ caveau namespace create -custom-metadata=team=red red",
            summary="Create a namespace",
            usage="[options] PATH",
            arity=ONE,
            formats=True,
            field=True,
            flags=(
                METADATA,
                Flag(
                    "key-shares",
                    "int",
                    "For OpenBao: give the namespace its own seal, with this number of unseal key shares.",
                ),
                Flag(
                    "key-threshold", "int", "For OpenBao: number of unseal key shares required to unseal the namespace."
                ),
                Flag(
                    "pgp-keys",
                    "string",
                    "For OpenBao: files with PGP public keys that encrypt the unseal key shares, separated by commas.",
                    placeholder="file,...",
                ),
                Flag("seal", "string", "For OpenBao: HCL file with the seal stanza for the namespace's own seal."),
            ),
        ),
        Command(
            "delete",
            delete,
            "Deletes a namespace and everything in it.\n\n    $ caveau namespace delete red",
            summary="Delete a namespace",
            usage="[options] PATH",
            arity=ONE,
        ),
        Command(
            "delete-sealed",
            delete_sealed,
            "Deletes a sealed namespace without revoking its leases. Only OpenBao servers support "
            "sealed namespaces.\n\n"
            "    $ caveau namespace delete-sealed red",
            summary="Delete a sealed namespace",
            usage="[options] PATH",
            arity=ONE,
            flags=(Flag("force", "bool", "Continue after errors."),),
        ),
        Command(
            "list",
            list_,
            "Lists namespaces.\n\n    $ caveau namespace list",
            summary="List namespaces",
            flags=(global_flags.DETAILED,),
            formats=True,
        ),
        Command(
            "lock",
            lock,
            "Locks API access to a namespace, and prints the unlock key.\n\n    $ caveau namespace lock red",
            summary="Lock API access to a namespace",
            usage="PATH",
            arity=Arity(0, 1),
            formats=True,
        ),
        Command(
            "lookup",
            lookup,
            "Shows a namespace.\n\n    $ caveau namespace lookup red",
            summary="Show a namespace",
            usage="[options] PATH",
            arity=ONE,
            formats=True,
        ),
        Command(
            "patch",
            patch,
            "Changes the custom metadata of a namespace.\n\n"
            "    $ caveau namespace patch -remove-custom-metadata=team red",
            summary="Change a namespace's metadata",
            usage="[options] PATH",
            arity=ONE,
            formats=True,
            field=True,
            flags=(
                METADATA,
                Flag(
                    "remove-custom-metadata", "strings", "Name of a custom metadata entry to remove. May be repeated."
                ),
            ),
        ),
        Command(
            "scan",
            scan,
            "Lists namespaces recursively.\n\n    $ caveau namespace scan",
            summary="List namespaces recursively",
            flags=(global_flags.DETAILED,),
            formats=True,
        ),
        Command(
            "seal",
            seal,
            "Seals a namespace that has its own seal. This command works only with OpenBao servers, because "
            "Caveau does\n"
            "not support per-namespace seals.\n\n"
            "    $ caveau namespace seal red",
            summary="Seal a namespace",
            usage="[options] PATH",
            arity=ONE,
        ),
        Command(
            "seal-status",
            seal_status,
            "Shows whether a namespace is sealed.\n\n    $ caveau namespace seal-status red",
            summary="Show whether a namespace is sealed",
            usage="[options] PATH",
            arity=ONE,
            formats=True,
            field=True,
        ),
        Command(
            "unlock",
            unlock,
            "Unlocks API access to a namespace.\n\n    $ caveau namespace unlock -unlock-key=... red",
            summary="Unlock API access to a namespace",
            usage="[options] PATH",
            arity=Arity(0, 1),
            formats=True,
        ),
        Command(
            "unseal",
            unseal,
            "Provides an unseal key share to a sealed namespace. Only OpenBao servers support sealed "
            "namespaces.\n\n    $ caveau namespace unseal red",
            summary="Unseal a namespace",
            usage="[options] PATH [KEY]",
            arity=Arity(1, 2),
            formats=True,
            flags=(Flag("reset", "bool", "Discard the unseal key shares provided so far."),),
        ),
    ),
)
