import pytest
from caveau.installer.configuration import name_constraints


@pytest.mark.parametrize(
    ("name", "domain"),
    [
        ("nas", "nas"),
        ("nas.lan", None),
        ("nas.fritz.box", None),
        ("example.com", "example.com"),
        ("vault.example.com", "example.com"),
        ("example.co.uk", "example.co.uk"),  # not all of co.uk
        ("nas.duckdns.org", "nas.duckdns.org"),
        ("nas.example.co.uk", "example.co.uk"),
    ],
)
def test_the_ca_is_constrained_to_local_and_configured_domains(name, domain):
    defaults, _ = name_constraints([])
    assert name_constraints([name])[0] == defaults + ([domain] if domain else [])


@pytest.mark.parametrize(("address", "network"), [("192.168.1.5", None), ("fd00::5", None), ("9.9.9.9", "9.9.9.9/32")])
def test_the_ca_is_constrained_to_private_and_configured_networks(address, network):
    _, defaults = name_constraints([])
    assert name_constraints([address])[1] == defaults + ([network] if network else [])
