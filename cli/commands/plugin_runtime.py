"""``plugin runtime``: the container runtimes in which a Vault server runs plugins."""

from __future__ import annotations

from typing import Any

from .. import envelope, values
from ..command import ONE, Command, Group
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

_CATALOG = "sys/plugins/runtimes/catalog"
_NUMBERS = {"container": 1}  # runtime types as Vault's Go client encodes them
_COLUMNS = {
    "name": "Name", "type": "Type", "oci_runtime": "OCI Runtime", "cgroup_parent": "Parent Cgroup",
    "cpu_nanos": "CPU Nanos", "memory_bytes": "Memory Bytes",
}  # fmt: skip


def list_(run: Invocation) -> int:
    kind = _kind(run, required=False)
    with run.failing("Error listing available plugin runtimes"):
        runtimes = run.client.answer("GET", _CATALOG).get("runtimes") or []
    matching = [runtime for runtime in runtimes if kind in ("", runtime.get("type"))]
    if not run.table:
        return run.data(matching)
    return run.rows(
        [[values.text(runtime.get(key)) for key in _COLUMNS] for runtime in matching], list(_COLUMNS.values())
    )


def info(run: Invocation) -> int:
    path, name = _place(run)
    with run.failing(f"Error reading plugin runtime named {name}"):
        runtime = run.client.answer("GET", path)
    if field := run.flags.text("field"):
        return run.field(runtime.get(field), field, "plugin runtime")
    return run.rows(envelope.data_rows(runtime)) if run.table else run.data(dict(sorted(runtime.items())))


def register(run: Invocation) -> int:
    path, name = _place(run)
    flags = run.flags
    body: dict[str, Any] = {"type": _NUMBERS[_kind(run)]}
    body |= {key: flags.text(key) for key in ("oci_runtime", "cgroup_parent") if flags.text(key)}
    body |= {key: flags.number(key) for key in ("cpu_nanos", "memory_bytes") if flags.number(key)}
    if flags.on("rootless"):
        body["rootless"] = True
    with run.failing(f"Error registering plugin runtime {name}"):
        run.client.write(path, body)
    return run.say(f"Success! Registered plugin runtime: {name}")


def deregister(run: Invocation) -> int:
    path, name = _place(run)
    with run.failing(f"Error deregistering plugin runtime named {name}"):
        run.client.delete(path)
    return run.say(f"Success! Deregistered plugin runtime: {name}")


def _kind(run: Invocation, *, required: bool = True) -> str:
    """Return the ``-type`` flag. Raises CommandError if it is unsupported, or is missing although ``required``."""
    kind = run.flags.text("type").strip()
    if not kind and required:
        raise CommandError("-type is required: use -type=container", 1)
    if kind and kind not in _NUMBERS:
        raise CommandError(f'"{kind}" is not a supported plugin runtime type: use container')
    return kind


def _place(run: Invocation) -> tuple[str, str]:
    """Return the catalog path and the name of the runtime in the first argument."""
    name = run.args[0].strip()
    return f"{_CATALOG}/{_kind(run)}/{name}", name


_TYPE = Flag("type", "string", "Type of the runtime: container.")

RUNTIME = Group(
    "runtime",
    "Works with the container runtimes in which a Vault server runs plugins. A Caveau server has none.",
    (
        Command(
            "deregister", deregister,
            "Removes a runtime from the catalog.\n\n    $ caveau plugin runtime deregister -type=container gvisor",
            summary="Remove a runtime", usage="[options] NAME", arity=ONE, flags=(_TYPE,), formats=True, field=True,
        ),
        Command(
            "info", info, "Shows a runtime.\n\n    $ caveau plugin runtime info -type=container gvisor",
            summary="Show a runtime", usage="[options] NAME", arity=ONE, flags=(_TYPE,), formats=True, field=True,
        ),
        Command(
            "list", list_, "Lists the runtimes.\n\n    $ caveau plugin runtime list",
            summary="List the runtimes", flags=(_TYPE,), formats=True,
        ),
        Command(
            "register", register,
            "Adds a runtime to the catalog.\n\n"
            "    $ caveau plugin runtime register -type=container -oci_runtime=runsc gvisor",
            summary="Add a runtime", usage="[options] NAME", arity=ONE,
            flags=(
                Flag("cgroup_parent", "string", "Parent cgroup of the containers."),
                Flag("cpu_nanos", "int", "CPU limit of a container, in billionths of a processor; by default none."),
                Flag("memory_bytes", "int", "Memory limit of a container, in bytes; by default none."),
                Flag("oci_runtime", "string", "Program that runs the containers. The server's default is runsc."),
                Flag("rootless", "bool", "The runtime is not run by root."),
                _TYPE,
            ),
        ),
    ),
)  # fmt: skip
