"""DNS lookups for challenge validation, and the policy for which addresses it may connect to."""

import asyncio
import ipaddress
import socket
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from ....common.errors import InvalidRequest, Unavailable
from ....common.formats.cidr import address_in
from ....framework.wire import is_port
from .problems import ConnectionFailed, DnsFailed

if TYPE_CHECKING:
    from dns.asyncresolver import Resolver
    from dns.resolver import Answer

Address = ipaddress.IPv4Address | ipaddress.IPv6Address

_DNS_TIMEOUT_SECONDS = 8.0  # for one query, with all its retries
_PROBE_TIMEOUT_SECONDS = 3.0
_HOSTS = Path("/etc/hosts")
_NAT64_PREFIX = ipaddress.ip_network("64:ff9b::/96")  # IPv4 behind a NAT64 (RFC 6052)
_PRIVATE = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fd00::/8")
_CLOUD_METADATA_NETWORKS = ("fd00:ec2::/32", "fd20:ce::/32")
"""Private networks that contain the instance metadata services of AWS and Google Cloud."""


class Network:
    """Resolves host names and filters the resulting addresses by the ACME settings.

    ``resolver`` is the name server as address:port; if empty, /etc/hosts and the system's name servers are used. The
    networks in ``allowed`` are permitted in addition to public and private addresses. If ``only`` is not empty, no
    other networks are permitted. The networks in ``excluded`` are never permitted.
    """

    def __init__(
        self, resolver: str, allowed: Sequence[str], only: Sequence[str] = (), excluded: Sequence[str] = ()
    ) -> None:
        self._server = resolver
        self._allowed, self._only, self._excluded = allowed, only, excluded
        self._resolver: Resolver | None = None

    async def addresses(self, host: str) -> list[str]:
        """Return the allowed addresses of a name or address. Raises DnsFailed, and ConnectionFailed if none is allowed.

        Callers connect to these addresses, and not to the name: a second look-up could return others.
        """
        try:
            resolved = [str(ipaddress.ip_address(host))]
        except ValueError:
            resolved = [] if self._server else await asyncio.to_thread(_lookup_hosts_file, host)
            if not self._filter_permitted(resolved):  # such as 127.0.1.1, which Debian lists for the machine itself
                resolved += [record.address for kind in ("A", "AAAA") for record in await self._query(host, kind) or ()]
            if not resolved:
                raise DnsFailed(f"{host} has no address in DNS") from None
        if not (permitted := self._filter_permitted(resolved)):
            raise ConnectionFailed(
                f"{host} resolves only to addresses that are not allowed for challenge validation; see "
                "allowed_addresses, challenge_permitted_ip_ranges and challenge_excluded_ip_ranges in config/acme"
            )
        return permitted

    async def txt_records(self, name: str) -> list[bytes]:
        """Return the texts of the TXT records of a name; raises DnsFailed."""
        return [b"".join(record.strings) for record in await self._query(name, "TXT") or ()]

    async def _query(self, name: str, kind: str) -> Answer | None:
        """Return the records, or None if the name does not exist; raises DnsFailed."""
        from dns.exception import DNSException  # imported here because only validation needs it
        from dns.resolver import NXDOMAIN

        if self._resolver is None:
            self._resolver = await asyncio.to_thread(_create_resolver, self._server)
        try:
            return await self._resolver.resolve(name.rstrip(".") + ".", kind, raise_on_no_answer=False)
        except NXDOMAIN:
            return None
        except (DNSException, OSError) as error:
            raise DnsFailed(f"looking up {kind} of {name} failed: {type(error).__name__}") from None

    def _filter_permitted(self, addresses: Iterable[str]) -> list[str]:
        """Return the addresses that challenge validation may connect to."""
        return [
            address
            for address in addresses
            if not any(address_in(form, self._excluded) for form in _address_forms(address))
            and (not self._only or any(address_in(form, self._only) for form in _address_forms(address)))
            and (address_in(address, self._allowed) or _is_allowed_by_default(address))
        ]


async def probe_resolver(server: str) -> None:
    """Raise Unavailable unless a DNS server responds. An error counts too, because it may serve only its own zones."""
    from dns import asyncquery, message
    from dns.exception import DNSException

    address, port = parse_resolver(server)
    try:
        await asyncquery.udp(message.make_query("localhost.", "A"), address, _PROBE_TIMEOUT_SECONDS, port)
    except DNSException, OSError:
        raise Unavailable(f"no DNS server responds at {server}") from None


def _create_resolver(server: str) -> Resolver:
    """Return an asynchronous DNS resolver that queries the address ``server``, or the system's name servers if it is
    empty.
    """
    from dns.asyncresolver import Resolver

    resolver = Resolver(configure=not server)  # without a server, read the system's configuration
    if server:
        address, port = parse_resolver(server)
        resolver.nameservers, resolver.port = [address], port
    resolver.lifetime = _DNS_TIMEOUT_SECONDS
    return resolver


def _lookup_hosts_file(host: str) -> list[str]:
    """Return the addresses of a name in ``/etc/hosts``."""
    try:
        lines = [line.partition("#")[0].lower().split() for line in _HOSTS.read_text(errors="replace").splitlines()]
    except OSError:
        return []
    return [fields[0] for fields in lines if host.lower().rstrip(".") in fields[1:]]


def _address_forms(address: str) -> list[str]:
    """Return ``address`` and, if it is a NAT64 address, the IPv4 address that it embeds."""
    with suppress(ValueError):
        if (parsed := ipaddress.ip_address(address)) in _NAT64_PREFIX:
            return [address, str(ipaddress.IPv4Address(int(parsed) & 0xFFFFFFFF))]
    return [address]


def _is_allowed_by_default(text: str) -> bool:
    """Return whether an address is public, or that of another machine in a private network. An IPv4 address inside an
    IPv6 address is checked instead."""
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return False
    if isinstance(address, ipaddress.IPv6Address):
        if address.ipv4_mapped is not None:
            return _is_allowed_by_default(str(address.ipv4_mapped))
        if address in _NAT64_PREFIX:
            return _is_allowed_by_default(str(ipaddress.IPv4Address(int(address) & 0xFFFFFFFF)))
        if address.is_site_local:
            return False
    if address_in(text, _PRIVATE):
        return not address_in(text, _CLOUD_METADATA_NETWORKS) and not is_local_address(address)
    return address.is_global and not (address.is_multicast or address.is_reserved)


def is_local_address(address: Address) -> bool:
    """Return whether ``address`` belongs to this machine, by trying to bind to it.

    If Linux is configured to allow non-local binds, every private address counts as local.
    """
    with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((str(address), 0))
        except OSError:
            return False
    return True


def parse_resolver(text: str) -> tuple[str, int]:
    """Return the address and port of a name server; raises InvalidRequest."""
    host, _, port = text.rpartition(":")
    try:
        address = ipaddress.ip_address(host.removeprefix("[").removesuffix("]"))
        if not is_port(port):
            raise ValueError
    except ValueError:
        raise InvalidRequest(
            f"failed to parse DNS resolver address {text[:64]!r}: give address and port, such as 192.0.2.53:53"
        ) from None
    return str(address), int(port)
