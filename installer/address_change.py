"""Gives an existing or restored server another address or source of TLS, and reports what cannot follow it."""

import asyncio
import ipaddress
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import urlsplit

from ..cli.errors import CommandError
from ..cli.flags import Flags
from ..cli.http.client import Client
from ..cli.invocation import Invocation
from ..common.errors import InvalidRequest, StoreError
from . import damaged_data, joined_machines, own_ca, plan
from .endpoint import Endpoint, requested_name, selects_tls
from .service import Service
from .site import Site, load_config
from .snapshot import SavedAddress, decrypted_data

if TYPE_CHECKING:
    from ..server.config import ListenerConfig

_ADDRESS_PATH = "sys/config/address"
_PASSKEY_PATH = "identity/passkey/config"


class AddressChange(NamedTuple):
    """``names`` are additional names for the server's own certificate."""

    old: Endpoint
    new: Endpoint
    names: tuple[str, ...] = ()

    @property
    def keeps_old_address(self) -> bool:
        """Whether the old address still works, so that explicit settings that name it must stay as they are."""
        old, new = self.old, self.new
        if old.url == new.url:
            return True
        # If the machine lacks the new IP address, it is about to get that one in place of the old one.
        moves = _is_ip_address(old.host) and any(map(_is_foreign_address, (old.host, new.host)))
        return old.uses_own_ca and new.uses_own_ca and old.port == new.port and not moves

    @property
    def disconnects_machines(self) -> bool:
        """A host keeps the address that it has joined, and trusts either the server's own CA or others."""
        return not self.keeps_old_address or self.old.uses_own_ca != self.new.uses_own_ca

    def describe(self, site: Site) -> str:
        text = f"\nThis restarts the server at {self.new.describe()}."
        if self.new.url != self.old.url:
            text += "\nThe OIDC issuer changes: you must update each application that logs in through Caveau."
        if self.new.host != self.old.host:
            text += "\nExisting passkeys do not work in another domain: users without a password need a new invitation."
        if self.disconnects_machines:
            text += f"\n{joined_machines.warning(site)}"
        elif self.new != self.old and not self.new.uses_own_ca:
            text += "\nHosts that have joined must join again if the CA changes, unless both CAs are public."
        return text

    def store(self, client: Client) -> list[str]:
        """Store the new address with a root token, and return what the operator still has to do. Raises ClientError."""
        stored, passkeys = _read(client, _ADDRESS_PATH), _read(client, _PASSKEY_PATH)
        old, new = stored.get("address") or self.old.url, self.new.url
        names = [urlsplit(old).hostname, *stored.get("other_names", ()), *self.names]
        body = {"address": new, "other_names": [*dict.fromkeys(filter(None, names))], "metadata": self.new.metadata}
        client.write(_ADDRESS_PATH, body)
        # After an interrupted change, self.old already describes the new listener.
        previous = Endpoint.from_metadata(old, stored["metadata"], self.old.port) if stored else self.old
        keep = self._replace(old=previous).keeps_old_address
        tasks = [*_move_passkeys(client, passkeys, old, new, keep=keep), *_move_urls(client, old, new, keep=keep)]
        if self._replace(old=previous).disconnects_machines:
            tasks += joined_machines.tasks(client)
        if self.new.behind_proxy and not self.old.behind_proxy:
            tasks += [
                f"Logins at auth/{mount} need a proxy that forwards client certificates."
                for mount, entry in client.read_entries("sys/auth").items()
                if entry["type"] == "cert"
            ]
        if old != new:
            if namespaces := client.list_keys("sys/namespaces"):
                tasks.append(
                    f"Check the applications, machines, passkey origins and PKI URLs in {', '.join(namespaces)}."
                )
            clients = ((client.list("identity/oidc/client") or {}).get("data") or {}).get("key_info") or {}
            if protected := [name for name, settings in clients.items() if settings.get("protected_address")]:
                tasks.append(f"Users log in again to {', '.join(protected)}. Check the proxy for {old}.")
            if applications := [name for name in clients if name not in protected]:
                tasks.append(f"Replace {old} with {new} in these applications: {', '.join(applications)}.")
            tasks.append(f"Update any agents, ACME clients, SOPS files and SSO redirect URIs that use {old}.")
            tasks.append("Certificates that were already issued keep their CRL URL until they are renewed.")
        return tasks


def _is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def _is_foreign_address(host: str) -> bool:
    """Return whether ``host`` is an IP address that none of this machine's interfaces has."""
    import psutil

    own = (entry.address.partition("%")[0] for entries in psutil.net_if_addrs().values() for entry in entries)
    own_addresses = set(map(ipaddress.ip_address, filter(_is_ip_address, own)))
    return _is_ip_address(host) and ipaddress.ip_address(host) not in own_addresses


def plan_change(site: Site, old: Endpoint, flags: Flags) -> AddressChange | None:
    """Return the change that the flags request for an existing server. Raises CommandError if it would not work."""
    if not flags.get_string("new-name") and not selects_tls(flags):
        return None
    new = old.with_flags(flags, is_new=False)
    listener = load_config(site).listeners[0]
    if flags.get_string("proxy"):
        _check_proxy(site, listener)
    if new.uses_own_ca and old.uses_own_ca and listener.tls_acme_ca_directory.strip("/") != "pki":
        if flags.get_bool("private-ca") or new.host not in listener.tls_acme_domains:
            raise CommandError(
                f"The listener in {site.config_file} was changed by hand: add {new.host} to its tls_acme_domains, or "
                'set its tls_acme_ca_directory to "pki"',
                1,
            )
    elif new.uses_own_ca and not flags.get_bool("new-ca") and (problem := own_ca.name_problem(site, new.host)):
        raise CommandError(problem, 1)
    return AddressChange(old, new)


def check_no_machine_has_name(site: Site, runner: Service, host: str) -> None:
    """Stop the server, and look for ``host`` in its data. If a machine has it, start it again and raise CommandError.

    The server rejects such a name too, but only after its configuration has been changed.
    """
    from ..server.identity.machines.name_conflicts import forbid_machine_names

    async def check() -> None:
        async with decrypted_data(site) as view:
            await forbid_machine_names(view, [host])

    was_running = damaged_data.stop(runner)
    try:
        with suppress(StoreError):  # The start reports that.
            asyncio.run(check())
    except InvalidRequest as error:
        if was_running:
            runner.start(restart=False)
        raise CommandError(f"Nothing was changed, because {error}", 1) from None


def _check_proxy(site: Site, listener: ListenerConfig) -> None:
    """Raise CommandError if a listener that was edited by hand would lose a restriction behind a proxy."""
    if listener.tls_require_and_verify_client_cert and not listener.tls_disable:
        raise CommandError(
            "Behind a proxy, the server cannot require client certificates: require them in the proxy, and remove "
            f"tls_require_and_verify_client_cert from {site.config_file}",
            1,
        )
    if listener.tls_disable and not listener.x_forwarded_for_authorized_addrs:
        raise CommandError(
            f"The listener in {site.config_file} was changed by hand, and all clients would have the proxy's address: "
            "set x_forwarded_for_authorized_addrs to that address, and x_forwarded_for_reject_not_present to false",
            1,
        )


def plan_new_listener(
    run: Invocation, site: Site, saved: SavedAddress | None, current: Endpoint
) -> tuple[Endpoint, AddressChange | None]:
    """Return the endpoint of a new configuration for existing data, and the change to store. Raises CommandError."""
    if saved is None:
        new = current.with_flags(run.flags, is_new=True)
        return new, AddressChange(current, new)
    change = plan_restore(saved, run.flags)
    print(f"\nThe server runs at {change.new.describe()}.", flush=True)
    if site.system and (files := change.new.certificate) and not run.flags.get_string("tls-key-file"):
        # An administrator of the server chose this path, and need not be root on this machine.
        print(f"The service gets a copy of the private key {files.tls_key_file}, which its data names.", flush=True)
        if not plan.confirm(run):
            raise CommandError("Nothing was changed. To continue without that key, add -private-ca.", 1)
    if change.new.port != current.port:
        plan.check_ports(site._replace(port=change.new.port))
    return change.new, None if saved.is_stored and change.new == change.old else change


def plan_restore(saved: SavedAddress, flags: Flags) -> AddressChange:
    """Return how a new machine serves the snapshot's address. Raises CommandError if the flags are unusable."""
    endpoint = saved.endpoint
    if endpoint.certificate and not selects_tls(flags):
        try:
            endpoint.certificate.choose_host(requested_name(flags, is_new=True).lower() or endpoint.host, "")
        except CommandError as error:  # the credentials for getting a certificate may be in this very snapshot
            print(f"\nThe old server's certificate is not usable on this machine. {error}\n"
                  "The server uses its own CA until you set -tls-cert-file and -tls-key-file.")  # fmt: skip
            endpoint = endpoint._replace(certificate=None)
    return AddressChange(saved.endpoint, endpoint.with_flags(flags, is_new=True), saved.names)


def _move_passkeys(client: Client, before: dict[str, Any], old: str, new: str, *, keep: bool) -> Iterator[str]:
    """Let passkeys follow the public address if their only origin was the old one, unless ``keep`` is set."""
    from ..server.identity.passkeys.origins import with_public_address
    from ..server.identity.store.passkey_records import RelyingParty

    if not before:
        return
    old_party, party = (with_public_address(RelyingParty(before["rp_id"], ()), url) for url in (old, new))
    origins = tuple(before["origins"])
    if party is None:
        yield f"Passkeys do not work at {new}, because they need a host name."
    elif not origins or (not keep and old_party and origins == old_party.origins):
        client.write(_PASSKEY_PATH, {"origins": [], "rp_id": party.rp_id})
        if party.rp_id != before["rp_id"]:
            yield (f'The passkeys for {before["rp_id"]} no longer work. Under Users, select "Reset password" '
                   'for each user who cannot log in. For admin, use -new-password.')  # fmt: skip
    elif party.origins[0] not in origins:
        yield (f"Passkeys work only at {', '.join(origins)}. To use the new address instead, run: "
               f"caveau write {_PASSKEY_PATH} origins= rp_id={party.rp_id}")  # fmt: skip


def _move_urls(client: Client, old: str, new: str, *, keep: bool) -> Iterator[str]:
    """Clear the explicit URLs that only repeat the old address, unless ``keep`` is set. Report the others."""
    settings = [("identity/oidc/config", "issuer", "")]
    settings += [(f"identity/oidc/provider/{name}", "issuer", f"/v1/identity/oidc/provider/{name}")
                 for name in client.list_keys("identity/oidc/provider")]  # fmt: skip
    for mount, entry in client.read_entries("sys/mounts").items():
        if entry["type"] == "pki":
            settings += [(f"{mount}config/cluster", field, f"/v1/{mount[:-1]}") for field in ("path", "aia_path")]
            if old != new and f"{old}/" in str(_read(client, f"{mount}config/urls")):
                yield f"{mount}config/urls still contains {old}."
    for path, field, suffix in settings:
        value = _read(client, path).get(field, "").rstrip("/")
        if value == old + suffix and not keep:
            client.write(path, {field: ""})
        elif value not in ("", new + suffix):
            yield f"{path} keeps its own {field}, {value}. Clear it to use the new address."


def _read(client: Client, path: str) -> dict[str, Any]:
    return dict((client.read(path) or {}).get("data") or {})
