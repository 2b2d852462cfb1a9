"""``audit``: the devices to which the server logs all requests and responses."""

from __future__ import annotations

from typing import Any

from .. import global_flags, values
from ..command import ONE, Command, Group, Lazy
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation
from .data import data_argument


def list_(run: Invocation) -> int:
    """List the enabled audit devices. In table format, return exit code 2 if there are none."""
    with run.on_error("Error listing audits"):
        devices = run.client.read_entries("sys/audit")
    if not run.is_table:
        return run.print_data({path: _device_output(devices[path]) for path in sorted(devices)})
    if not devices:
        print("No audit devices are enabled.")
        return 2
    if not run.flags.get_bool("detailed"):
        return run.print_table([(path, devices[path].get("type", ""), devices[path].get("description") or "n/a")
                         for path in sorted(devices)], ("Path", "Type", "Description"))  # fmt: skip
    rows = [
        (path, device.get("type", ""), device.get("description") or "n/a",
         "local" if device.get("local") else "replicated",
         " ".join(f"{key}={value}" for key, value in sorted((device.get("options") or {}).items())))
        for path, device in sorted(devices.items())
    ]  # fmt: skip
    return run.print_table(rows, ("Path", "Type", "Description", "Replication", "Options"))


def enable(run: Invocation) -> int:
    """Enable an audit device of the given type, with the K=V arguments as its options."""
    if not run.args:
        raise CommandError(
            "Error enabling audit device: audit type missing. Valid types include 'file', 'socket' and 'syslog'.", 1
        )
    kind = run.args[0].strip()
    path = (run.flags.get_string("path") or kind).strip().strip("/")
    options = {key: values.to_text(value) for key, value in data_argument(run.args[1:]).items()}
    body = {"type": kind, "description": run.flags.get_string("description"), "options": options,
            "local": run.flags.get_bool("local")}  # fmt: skip
    with run.on_error("Error enabling audit device"):
        run.print_warnings(run.client.write(f"sys/audit/{path}", body))
    return run.echo(f"Success! Enabled the {kind} audit device at: {path}/")


def disable(run: Invocation) -> int:
    """Disable the audit device at the given path."""
    path = run.args[0].strip().strip("/")
    with run.on_error("Error disabling audit device"):
        run.client.delete(f"sys/audit/{path}")
    return run.echo(f"Success! Disabled audit device (if it was enabled) at: {path}/")


def _device_output(device: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of an audit device for JSON or YAML output."""
    keys = ("type", "description", "options", "local", "path")
    return {key: values.sort_keys(device.get(key)) for key in keys}


AUDIT = Group(
    "audit",
    "Manages audit devices and analyzes audit logs. An audit device logs every request and response.",
    (
        Command(
            "disable",
            disable,
            "Disables an audit device. The existing audit log is not deleted.\n\n    $ caveau audit disable file",
            summary="Disable an audit device",
            usage="[options] PATH",
            arity=ONE,
        ),
        Command(
            "enable",
            enable,
            "Enables an audit device.\n\n    $ caveau audit enable file file_path=/var/log/caveau/audit.log",
            summary="Enable an audit device",
            usage="[options] TYPE [CONFIG K=V...]",
            arity=None,
            flags=(
                Flag("description", "string", "Description of the device."),
                Flag("local", "bool", "For Vault Enterprise: do not replicate the device to other clusters."),
                Flag(
                    "path",
                    "string",
                    'Path at which to enable the audit device. The default is the device type, such as "file".',
                ),
            ),
        ),
        Command(
            "list",
            list_,
            "Lists the audit devices. The exit code is 2 if there are none.\n\n    $ caveau audit list",
            summary="List audit devices",
            flags=(global_flags.DETAILED,),
            formats=True,
        ),
        Lazy(
            "report",
            "Report anomalies in an audit log, or list who read a secret",
            ".commands.audit_report:REPORT",
            in_client_file=False,
        ),
    ),
)
