"""Tests for migrating issuers, roles and one-time passwords from Vault and OpenBao."""

import hashlib

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.ssh.keys import encode_private_key, encode_public_key
from caveau.framework import Lease, Request
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.support.adopting import adopt_mount
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

CA = {
    "key_type": "ca", "default_user": "ann", "allowed_users": "ann", "cidr_list": "", "port": 0, "max_ttl": "0s",
    "ttl": "1h0m0s", "default_extensions": {"permit-pty": ""}, "default_critical_options": None,
    "allow_user_certificates": True, "allowed_user_key_types_lengths": {"ed25519": [0]}, "algorithm_signer": "default",
    "role_version": 3, "not_before_duration": 30 * 10**9,
}  # fmt: skip
OTP = {"key_type": "otp", "default_user": "ubuntu", "cidr_list": "10.0.0.0/8", "port": 22, "ttl": "", "max_ttl": ""}


@pytest.fixture
def key() -> Ed25519PrivateKey:
    return Ed25519PrivateKey.generate()


async def test_migrated_vault_ca_signs(server, key):
    ca_entries = {
        "config/ca_private_key": {"key": encode_private_key(key)},
        "config/ca_public_key": {"key": encode_public_key(key)},
    }
    entries = {**ca_entries, "roles/admins": CA, "roles/newer": {**CA, "allowed_moons": "io"}}
    report = await adopt_mount(server, "ssh", entries, server_version="1.13.2")
    assert [item.path for item in report.warnings] == ["ssh/roles/newer"]
    assert (await server.call("list", "ssh/roles")).data["keys"] == ["admins"]
    assert (await server.call("read", "ssh/public_key")).body.decode() == encode_public_key(key)
    role = (await server.call("read", "ssh/roles/admins")).data
    assert (role["ttl"], role["not_before_duration"], role["default_extensions"]) == (3600, 30, {"permit-pty": ""})
    signed = await server.call("update", "ssh/sign/admins", {"public_key": encode_public_key(key)})
    assert signed.data["signed_key"].startswith("ssh-ed25519-cert-v01@openssh.com ")


async def test_several_issuers_of_openbao(server, key):
    other = Ed25519PrivateKey.generate()
    issuers = {
        f"config/issuer/{id_}": {
            "id": id_,
            "name": name,
            "public_key": encode_public_key(private_key),
            "private_key": encode_private_key(private_key),
            "version": 1,
        }
        for id_, name, private_key in (("one", "", key), ("two", "other", other))
    }
    await adopt_mount(server, "ssh", {**issuers, "config/issuers": {"default": "two"}})
    assert (await server.call("read", "ssh/public_key")).body.decode() == encode_public_key(other)
    assert (await server.call("read", "ssh/issuer/one")).data["public_key"] == encode_public_key(key)


async def test_one_time_passwords(server):
    def stored(password: str) -> dict[str, dict[str, str]]:
        name = hashlib.sha256(f"salty{password}".encode()).hexdigest()
        return {f"otp/{name}": {"username": "ubuntu", "ip": "10.1.2.3", "role_name": "machines"}}

    entries = {"salt": b"salty", "roles/machines": OTP, "config/zeroaddress": {"roles": ["machines"]}}
    report = await adopt_mount(server, "ssh", {**entries, **stored("first"), **stored("second")})
    assert not report.warnings
    assert (await server.call("read", "ssh/config/zeroaddress")).data == {"roles": ["machines"]}
    response = await server.call("update", "ssh/verify", {"otp": "first"}, token="")
    assert response.data == {"username": "ubuntu", "ip": "10.1.2.3", "role_name": "machines"}
    with pytest.raises(InvalidRequest, match="OTP not found"):
        await server.call("update", "ssh/verify", {"otp": "first"}, token="")
    mount = server.tenant.router.get("ssh/")
    kind, internal = mount.engine.adopted_lease("secret_otp_type", {"secret_type": "secret_otp_type", "otp": "second"})
    await server.tenant.store.run(lambda txn: _revoke(mount, txn, Lease(kind, internal=internal)))
    with pytest.raises(InvalidRequest, match="OTP not found"):
        await server.call("update", "ssh/verify", {"otp": "second"}, token="")


async def _revoke(mount, txn, lease: Lease) -> None:
    await mount.engine.revoke(Request("revoke", "", PrefixView(txn, mount.prefix)), lease)
