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


_ENABLE_HELP = """\
Enables an audit device of the type file, socket, syslog or http.

    $ caveau audit enable file file_path=/var/log/caveau/audit.log

Options of every type, with their defaults:

    format=json                 jsonx writes XML, which the http device and "audit report" do not support.
    log_raw=false               Hash nothing. The log is then as sensitive as the secrets.
    hmac_accessor=true          Hash token accessors.
    elide_list_responses=false  Log only the number of listed names.
    prefix                      Text before each entry. Requires allow_audit_log_prefixing in the configuration.
    filter                      Log only matching entries. A request that no device's filter matches is served
                                without a record.
    exclude                     Fields to omit: [{"condition": "...", "fields": ["/response/data"]}].
                                An array item becomes null.

Options of a file device:

    file_path                   Required. The log file, stdout, or discard to drop all entries.
    mode=0600                   Permissions of the file. 0000 leaves the existing permissions unchanged.
    rotate_bytes=0              Rotate the file before it exceeds this size. 0 means never.
    rotate_duration=0           Rotate the file after this duration, such as 24h. 0 means never.
    rotate_max_files=0          Number of rotated files to keep. 0 keeps all.

Options of a socket device:

    address                     Required. HOST:PORT, or the path of a Unix socket.
    socket_type=tcp             tcp, udp or unix.
    write_timeout=2s            Timeout for connecting and for writing. It is capped at 3 seconds.
    message_bytes               Maximum size of a UDP datagram.

Options of a syslog device:

    facility=AUTH               Syslog facility.
    tag=vault                   Program name that precedes each entry.
    address                     Socket of the syslog daemon. The default is /dev/log or the system's equivalent.
    message_bytes               Maximum size of a message.

Options of an http device:

    uri                         Required. URL to which batches of entries are posted.
    headers                     Request headers as JSON: {"Authorization": "Splunk TOKEN"}. Anyone who can read
                                sys/audit can see them.
    body=json                   json for one entry per line, splunk for the HTTP Event Collector, or elasticsearch
                                for the _bulk API.
    batch_bytes=1048576         Maximum size of a batch.
    timeout=2s                  Timeout for one attempt. It is capped at 3 seconds.
    tls_ca_file                 PEM file with the CAs to trust instead of the system's CAs.

An entry that exceeds message_bytes or a datagram (64 KiB over UDP, about 200 KiB for local syslog) is split. Each part
starts with its number and the entry's SHA-256:

    part 1/2 of 5d41...: {"time":"2026-03-01T12:00:00Z","type":"request",...
    part 2/2 of 5d41...: ..."mount_class":"secret"}}"""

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
            _ENABLE_HELP,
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
