"""Prints the manifests with which the External Secrets Operator reads the secrets of a service account."""

from __future__ import annotations

import os

from ...common.text import printable
from .. import terminal
from ..files import read_text
from ..flags import Flag
from ..identity_output import extract_data, is_local, link_base
from ..invocation import Invocation

_ADDRESS_VARIABLE = "CAVEAU_SERVICE_ADDR"  # The Helm chart sets it in the server's pod.
SERVER_ADDRESS = Flag(
    "server-address",
    "string",
    f"URL at which the cluster reaches the server. The default is ${_ADDRESS_VARIABLE}, or else the public address.",
)
UNIQUE_NAMES = Flag(
    "unique-names",
    "bool",
    "Name each Secret caveau.MACHINE.PATH, so that it replaces no other. This is the default, except for a machine "
    "that was added before 0.11.0.",
)


def print_manifests(run: Invocation, machine_path: str, mount: dict[str, str]) -> int:
    """Only the manifests go to standard output, so that it can be piped to kubectl."""
    settings, command = run.client.settings, f"caveau machine manifests {run.args[0]}"
    naming = {"unique_names": run.flags.get_bool("unique-names")} if run.flags.is_set("unique-names") else {}
    if naming:
        command += " -unique-names" if naming["unique_names"] else " -unique-names=false"
    chosen = run.flags.get_string("server-address") or os.environ.get(_ADDRESS_VARIABLE)
    address, ca_pem = chosen or link_base(run), ""
    if chosen or address == settings.address.text + settings.address.prefix:  # A proxy may have another CA.
        ca_pem = _trusted_ca(run)
    with run.on_error(f'Error creating the manifests (to try again, run "{command}")'):
        body = mount | {"address": address, "ca_cert": ca_pem} | naming
        data = extract_data(run, run.echoing_client.write(f"{machine_path}/manifests", body))
    if not (naming or data.get("unique_names")):
        terminal.warn(
            "WARNING: These manifests erase the contents of any existing Secret with the same name, and can replace "
            f"those of another machine. Unless pods already use these names, run: {command} -unique-names"
        )
    if field := run.flags.get_string("field"):
        return run.print_field(data.get(field), field, "response")
    if not run.is_table:
        return run.print_data(data)
    if is_local(address):
        terminal.warn(f"Pods cannot reach {address}. Run: {command} -server-address=URL")
    for path, secret in data["secrets"].items():
        terminal.warn(f"{printable(path)} becomes the Secret {secret}.")
    terminal.warn(
        f"The service account {data['service_account']} must exist. To print these manifests again, run: {command}"
    )
    return run.echo(data["manifests"].rstrip("\n"))


def _trusted_ca(run: Invocation) -> str:
    """Of a directory, only ``ca.crt`` counts, because in the chart's pod it also has the certificate and its key."""
    tls = run.client.settings.tls
    if tls.ca_cert:
        return read_text(tls.ca_cert)
    path = os.path.join(tls.ca_path, "ca.crt")
    return tls.ca_cert_pem or (read_text(path) if tls.ca_path and os.path.isfile(path) else "")
