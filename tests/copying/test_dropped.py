"""``operator copy`` to a real Vault, which ignores restrictions that it does not have."""

import pytest
from caveau.cli.http.client import response_data
from caveau.tests.support.peers import caveau_server, vault_server

from .test_round_trip import make_client

pytestmark = [
    pytest.mark.peer,
    pytest.mark.slow,
]

READ = 'path "secret/%s" {\n capabilities = ["read"]\n %s\n}'
APPROVAL = """control_group = {
  factor "boss" {
    controlled_capabilities = ["read"]
    identity {
      group_names = ["bosses"]
      approvals = 1
    }
  }
}"""
RESTRICTED = {
    "sys/policies/acl/visit": ("expiration", {"policy": READ % ("a", ""), "ttl": "1h"}),
    "sys/policies/acl/team": (
        "allow_slashes_in_identity_templates",
        {"policy": READ % ("{{identity.entity.name}}", ""), "allow_slashes_in_identity_templates": False},
    ),
    "auth/approle/role/pinned": ("token_strictly_bind_ip", {"token_strictly_bind_ip": True}),
}


def test_nothing_is_widened_or_made_exportable_without_consent(caveau, monkeypatch):
    with caveau_server() as source, vault_server() as target:
        old, new = (make_client(server.address, server.token) for server in (source, target))
        for variable, value in (("ADDR", target.address), ("TOKEN", target.token), ("FROM_TOKEN", source.token)):
            monkeypatch.setenv(f"VAULT_{variable}", value)
        old.write("sys/auth/approle", {"type": "approle"})
        old.write("sys/mounts/transit", {"type": "transit"})
        old.write("transit/keys/app", {})
        old.write("sys/policies/acl/guarded", {"policy": READ % ("a", ""), "cas_required": True, "cas": -1})
        for path, (_, data) in RESTRICTED.items():
            old.write(path, data)

        def copy(*flags, **options):
            return caveau("operator", "copy", f"-from={source.address}", *flags, **options)

        first = copy(typed="n\n")
        assert first.code == 2
        for path, (field, _) in RESTRICTED.items():
            assert f"{path}: it would be more permissive on the new server, which does not keep {field}." in first.err
            assert new.read(path) is None
        assert "sys/policies/acl/guarded: the new server dropped cas_required\n" in first.err
        assert new.read("sys/policies/acl/guarded")
        assert "copying transit/keys/app makes it exportable" in first.err
        assert not response_data(old.read("transit/keys/app"))["exportable"]

        # Without this policy, the roles would be allowed what it denies.
        old.write("sys/policies/acl/banned", {"policy": 'path "secret/a" { capabilities = ["deny"] }', "ttl": "1h"})
        old.write("auth/approle/role/web", {"token_policies": "guarded,banned"})
        second = copy()
        assert (
            "auth/approle: its users could gain access that is denied on the old server, "
            "because sys/policies/acl/banned was not copied" in second.err
        )
        assert new.read("auth/approle/role/web") is None
        assert "copying transit/keys/app makes it exportable" in second.err
        assert not response_data(new.read("transit/keys/app"))["exportable"]

        # And without this one, they would need no approval for what their other policy allows.
        old.delete("sys/policies/acl/banned")
        old.write("sys/policies/acl/approved", {"policy": READ % ("a", APPROVAL)})
        third = copy()
        assert (
            "acl/approved: it would be more permissive on the new server, which does not keep control_group."
            in third.err
        )
        assert (
            "auth/approle: its users could gain access that is denied on the old server, "
            "because sys/policies/acl/approved was not copied" in third.err
        )
        assert new.read("sys/policies/acl/approved") is None
        assert new.read("auth/approle/role/web") is None

        forced = copy("-allow-lost-restrictions")
        assert (
            "sys/policies/acl/approved: it is more permissive on the new server, which does not enforce control_group\n"
            in forced.err
        )
        for path, (field, _) in RESTRICTED.items():
            assert f"{path}: it is more permissive on the new server, which dropped {field}\n" in forced.err
            assert new.read(path)


def test_a_url_from_the_public_address_is_not_a_setting(caveau, monkeypatch):
    with caveau_server() as source, vault_server() as target:
        for variable, value in (("ADDR", target.address), ("TOKEN", target.token), ("FROM_TOKEN", source.token)):
            monkeypatch.setenv(f"VAULT_{variable}", value)
        old = make_client(source.address, source.token)
        old.write("sys/config/address", {"address": "https://vault.example.com"})
        old.write("sys/mounts/pki", {"type": "pki"})
        assert "default_path" not in caveau("operator", "copy", f"-from={source.address}").err
        assert make_client(target.address, target.token).read("pki/config/cluster")
