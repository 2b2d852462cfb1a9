"""Address blocks (CIDR, RFC 4632) that restrict logins and tokens."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from functools import lru_cache

from ..errors import InvalidRequest

Network = ipaddress.IPv4Network | ipaddress.IPv6Network


@lru_cache(maxsize=4096)
def network(text: str) -> Network:
    """Parse a CIDR block. Raises ValueError if it is invalid.

    A single address is a block of one. An IPv4-mapped block (``::ffff:192.0.2.0/120``) is converted to IPv4.
    """
    block = ipaddress.ip_network(text, strict=False)
    if isinstance(block, ipaddress.IPv6Network) and block.prefixlen >= 96 and (v4 := block.network_address.ipv4_mapped):
        return ipaddress.IPv4Network((v4, block.prefixlen - 96))
    return block


def address_in(address: str, cidrs: Sequence[str]) -> bool:
    """Return whether ``address`` is in any of the blocks. An invalid address is in none."""
    try:
        ip = ipaddress.ip_address(address)
    except ValueError:
        return False
    if isinstance(ip, ipaddress.IPv6Address) and ip.ipv4_mapped:
        ip = ip.ipv4_mapped
    return any(ip in network(cidr) for cidr in cidrs)


def within(cidrs: Sequence[str], blocks: Sequence[str]) -> list[str]:
    """Return those of ``cidrs`` that are fully contained in one of ``blocks``."""
    networks = {network(block) for block in blocks}
    sizes = {(net.version, net.prefixlen) for net in networks}  # few sizes; comparing all pairs would be slow

    def fits(inner: Network) -> bool:
        return any(
            version == inner.version and length <= inner.prefixlen and inner.supernet(new_prefix=length) in networks
            for version, length in sizes
        )

    return [cidr for cidr in cidrs if fits(network(cidr))]


def check_cidrs(cidrs: Sequence[str]) -> tuple[str, ...]:
    """Check the blocks and return them in the form in which they are stored. Raises InvalidRequest for an invalid
    block."""
    for cidr in cidrs:
        try:
            network(cidr)
        except ValueError:
            raise InvalidRequest(
                f'error parsing address "{cidr[:64]}": it is neither an IPv4 or IPv6 address nor a CIDR block'
            ) from None
    return tuple(cidrs)


def format_cidrs(cidrs: Sequence[str]) -> list[str]:
    """Return the blocks as Go prints them: a block of one address becomes that address."""
    blocks = {cidr: network(cidr) for cidr in cidrs}
    return [
        cidr.partition("/")[0] if block.prefixlen == block.max_prefixlen else cidr for cidr, block in blocks.items()
    ]
