from __future__ import annotations

import pytest
from caveau.cli.setup.configuration import permitted


@pytest.mark.parametrize(
    ("name", "domain"),
    [
        ("nas", "nas"),
        ("nas.lan", None),
        ("nas.fritz.box", None),
        ("example.com", "example.com"),
        ("vault.example.com", "example.com"),
        ("example.co.uk", "example.co.uk"),  # not all of co.uk
        ("nas.example.co.uk", "example.co.uk"),
    ],
)
def test_the_authority_is_limited_to_the_domains_of_the_home(name, domain):
    defaults, _ = permitted([])
    assert permitted([name])[0] == defaults + ([domain] if domain else [])


@pytest.mark.parametrize(("address", "network"), [("192.168.1.5", None), ("fd00::5", None), ("9.9.9.9", "9.9.9.9/32")])
def test_the_authority_is_limited_to_the_networks_of_the_home(address, network):
    _, defaults = permitted([])
    assert permitted([address])[1] == defaults + ([network] if network else [])
