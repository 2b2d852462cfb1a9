"""Address blocks that contain others."""

import pytest
from caveau.common.formats.cidr import address_in, within


@pytest.mark.parametrize(
    ("cidrs", "blocks", "inside"),
    [
        (["10.1.0.0/16", "10.0.0.1", "11.0.0.0/8"], ["10.0.0.0/8"], ["10.1.0.0/16", "10.0.0.1"]),
        (["10.0.0.0/8"], ["10.0.0.0/8"], ["10.0.0.0/8"]),
        (["10.0.0.0/8"], ["10.0.0.0/9", "10.128.0.0/9"], []),
        (["::1", "0.0.0.1"], ["::/0"], ["::1"]),
        (["::1", "0.0.0.1"], ["0.0.0.0/0", "::2"], ["0.0.0.1"]),
        (["10.0.0.1"], [], []),
    ],
)
def test_which_blocks_are_within_others(cidrs, blocks, inside):
    assert within(cidrs, blocks) == inside


def test_long_lists_are_compared_quickly():
    blocks = [f"10.{number >> 8}.{number & 255}.0/24" for number in range(40_000)]  # in pairs, this would take hours
    assert within(blocks[::-1], blocks) == blocks[::-1]


@pytest.mark.parametrize("address", ["192.0.2.7", "::ffff:192.0.2.7"])
@pytest.mark.parametrize("block", ["192.0.2.0/24", "::ffff:192.0.2.0/120", "::ffff:192.0.2.7"])
def test_an_ipv4_address_inside_ipv6_is_the_same_address(address, block):
    assert address_in(address, [block])
    assert not address_in("192.0.3.7", [block])
