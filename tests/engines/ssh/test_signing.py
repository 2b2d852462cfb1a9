"""Tests that certificates contain only what their role allows."""

import base64
from hashlib import sha256

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from cryptography.hazmat.primitives.serialization import SSHCertificateType, load_ssh_public_key

from .conftest import EC, ED25519, RSA


def encoded(type_: str, *values: bytes) -> str:
    """Encode ``values`` as a public key line of a ``.pub`` file."""
    blob = b"".join(len(value).to_bytes(4, "big") + value for value in (type_.encode(), *values))
    return f"{type_} {base64.b64encode(blob).decode()}"


async def test_certificate_matches_its_role(ssh):
    await ssh.role(
        allowed_users="ann,bob", default_user="ann", ttl="10m", not_before_duration="1m", max_ttl="1h",
        default_extensions={"permit-pty": ""}, default_critical_options={"source-address": "10.0.0.0/8"},
    )  # fmt: skip
    certificate, now = await ssh.sign(), int(ssh.clock.now)
    assert certificate.type == SSHCertificateType.USER
    assert certificate.valid_principals == [b"ann"]
    assert (certificate.valid_after, certificate.valid_before) == (now - 60, now + 600)
    assert certificate.extensions == {b"permit-pty": b""}
    assert certificate.critical_options == {b"source-address": b"10.0.0.0/8"}
    fingerprint = sha256(base64.b64decode(ED25519.split()[1])).hexdigest()
    assert certificate.key_id.decode() == f"vault-token-{fingerprint}"
    assert (await ssh.sign(valid_principals="bob, ann", ttl="1h")).valid_principals == [b"bob", b"ann"]


@pytest.mark.advisory("HCSEC-2024-20", "CVE-2024-7594")
@pytest.mark.parametrize(("role", "wanted", "problem"), [
    ({}, {"valid_principals": "ann"}, "not configured to allow any principals"),
    ({"allowed_users": "*"}, {}, "globally-valid"),
    ({"allowed_users": "*"}, {"valid_principals": ","}, "globally-valid"),
    ({"allowed_users": "*"}, {"valid_principals": " "}, "globally-valid"),
    ({"allowed_users": "ann", "default_user": "root"}, {}, "root is not a valid value"),
    ({"allowed_users": "ann"}, {"valid_principals": "ann,root"}, "root is not a valid value"),
    ({"allowed_users": "ann,*"}, {"valid_principals": "root"}, "root is not a valid value"),
    ({"allowed_users": "ann"}, {"cert_type": "host"}, "'host' is not allowed"),
    ({"allowed_users": "ann"}, {"cert_type": "other"}, "must be either"),
    ({"default_user": "ann"}, {"ttl": "25h"}, "ttl is larger than maximum allowed 86400"),
    ({"default_user": "ann", "max_ttl": "1m"}, {"ttl": "2m"}, "ttl is larger than maximum allowed 60"),
    ({"default_user": "ann"}, {"key_id": "mine"}, "key_id is not allowed"),
    ({"default_user": "ann"}, {"extensions": {"permit-pty": ""}}, r"\[permit-pty\] are not on allowed list"),
    ({"default_user": "ann", "allowed_critical_options": "a"}, {"critical_options": {"b": ""}}, "not on allowed list"),
    ({"default_user": "ann", "default_critical_options": {"force-command": "ls"}},
     {"critical_options": {"force-command": "sh"}}, "not on allowed list"),
    ({"default_user": "ann", "issuer_ref": "other"}, {}, "unable to find issuer"),
    ({"default_user": "ann"}, {"public_key": "ssh-ed25519 AAAA"}, "failed to parse public_key"),
    ({"default_user": "ann"}, {"public_key": encoded("ecdsa-sha2-nistp256", b"nistp256", b"\2" * 33)},
     "failed to parse public_key"),
    ({"default_user": "ann"}, {"public_key": ""}, "missing public_key"),
    ({"default_user": "ann", "allowed_user_key_lengths": {"rsa": 2048}}, {}, "type ed25519 is not allowed"),
    ({"default_user": "ann", "allowed_user_key_lengths": {"rsa": 3072}}, {"public_key": RSA}, "invalid size: 2048"),
])  # fmt: skip
async def test_requests_outside_the_role_are_rejected(ssh, role, wanted, problem):
    await ssh.role(**{"allowed_users": role.get("default_user", "")} | role)
    with pytest.raises(InvalidRequest, match=problem):
        await ssh("update", "sign/r", {"public_key": ED25519, **wanted})


@pytest.mark.parametrize("written", [
    lambda line: line.split()[1],
    lambda line: f"\ufeff{line.strip()}\r\n",
    lambda line: f'"{line.strip()}"',
    lambda line: line.replace("\n", "\\n"),
], ids=["alone", "Windows", "quoted", "escaped"])  # fmt: skip
async def test_public_key_encoding_variants_are_accepted(ssh, written):
    await ssh.role(default_user="ann", allowed_users="ann")
    for key in (ED25519, EC):
        signed = await ssh.sign(written(key))
        assert signed.public_key() == load_ssh_public_key(key.encode())


async def test_a_role_that_allows_unsupported_keys_has_a_warning(ssh):
    lengths = {"rsa": 2048, "dsa": 1024}
    fields = {"key_type": "CA", "allow_user_certificates": True, "allowed_user_key_lengths": lengths}
    (warning,) = (await ssh("update", "roles/r", fields)).warnings
    assert "keys of type 'dsa' are not supported" in warning
    assert (await ssh("read", "roles/r")).data["allowed_user_key_lengths"] == {"rsa": [2048], "dsa": [1024]}


async def test_a_host_certificate_needs_principals(ssh):
    limits = {"allow_host_certificates": True, "allow_subdomains": True, "allow_bare_domains": True}
    for domains in ("*", "example.com"):
        await ssh.role(**limits, allowed_domains=domains)
        with pytest.raises(InvalidRequest, match="set valid_principals"):
            await ssh.sign(cert_type="host")
        for name in ("web.example.com", "*.example.com"):
            assert (await ssh.sign(cert_type="host", valid_principals=name)).valid_principals == [name.encode()]
    await ssh.role(**limits, allowed_domains="example.com", allow_empty_principals=True)
    assert (await ssh.sign(cert_type="host")).valid_principals == []


async def test_a_role_for_certificates_accepts_only_a_cidr_list_that_limits_nothing(ssh):
    for limit in ({"cidr_list": "10.0.0.0/8"}, {"cidr_list": "0.0.0.0/0", "exclude_cidr_list": "10.0.0.0/8"}):
        with pytest.raises(InvalidRequest, match="set source-address"):
            await ssh.role(**limit)
    for cidr_list in ("", "0.0.0.0/0", "0.0.0.0/0, ::/0"):
        await ssh.role(allowed_users="ann", cidr_list=cidr_list, exclude_cidr_list="")
        assert (await ssh.sign(valid_principals="ann")).valid_principals == [b"ann"]


async def test_certificate_without_principals_gets_a_warning(ssh):
    await ssh.role(allow_empty_principals=True, default_user="")
    (warning,) = (await ssh("update", "sign/r", public_key=ED25519)).warnings
    assert "reject certificates without principals" in warning


async def test_clients_choose_among_what_the_role_allows(ssh):
    await ssh.role(allowed_users="*", allow_user_key_ids=True, allowed_extensions="permit-pty",
                   default_extensions={"permit-port-forwarding": ""}, allowed_critical_options="force-command",
                   default_critical_options={"force-command": "ls", "source-address": "10.0.0.0/8"})  # fmt: skip
    options = {"force-command": "uptime", "source-address": "10.0.0.0/8"}  # A default may be repeated.
    certificate = await ssh.sign(valid_principals="ann", key_id="mine", extensions={"permit-pty": ""},
                                 critical_options=options)  # fmt: skip
    assert certificate.key_id == b"mine"
    assert certificate.extensions == {b"permit-pty": b""}
    assert certificate.critical_options == {b"force-command": b"uptime", b"source-address": b"10.0.0.0/8"}


async def test_identity_templates(ssh):
    await ssh.role(allowed_users="{{name}},dev-{{team}}", allowed_users_template=True, default_user="{{name}}",
                   default_user_template=True, default_extensions={"login@github.com": "{{name}}", "x": "{{none}}"},
                   default_extensions_template=True)  # fmt: skip
    ssh.system.values = {"name": "ann", "team": "web"}
    certificate = await ssh.sign()
    assert certificate.valid_principals == [b"ann"]
    assert certificate.extensions == {b"login@github.com": b"ann"}
    assert (await ssh.sign(valid_principals="dev-web")).valid_principals == [b"dev-web"]
    ssh.system.values = {"name": "ann,root"}
    with pytest.raises(PermissionDenied, match=r"forbidden value.*allow_commas_in_identity_templates"):
        await ssh.sign(valid_principals="root")
    for name in ("root ", "\troot", "root\N{NO-BREAK SPACE}"):
        ssh.system.values = {"name": name}
        with pytest.raises(PermissionDenied, match="surrounding whitespace"):
            await ssh.sign(valid_principals="root")
    ssh.system.values = {}  # a client without an entity
    with pytest.raises(InvalidRequest, match="not configured"):
        await ssh.sign(valid_principals="{{name}}")


@pytest.mark.parametrize(("role", "allowed", "refused"), [
    ({"allow_bare_domains": True}, "a.example", "web.a.example"),
    ({"allow_subdomains": True}, "web.a.example,x.y.a.example", "a.example"),
    ({"allow_subdomains": True}, "web.a.example", "weba.example"),
    ({"allowed_domains": "*"}, "b.example", ""),
])  # fmt: skip
async def test_certificates_of_hosts(ssh, role, allowed, refused):
    await ssh.role(**{"allow_user_certificates": False, "allow_host_certificates": True, "allowed_domains": "a.example"}
                   | role)  # fmt: skip
    certificate = await ssh.sign(cert_type="host", valid_principals=allowed)
    assert certificate.type == SSHCertificateType.HOST
    assert certificate.valid_principals == allowed.encode().split(b",")
    for request in ({"valid_principals": refused, "cert_type": "host"}, {"valid_principals": "ann"}):
        with pytest.raises(InvalidRequest):
            await ssh.sign(**request)


async def test_security_key_type_is_preserved(ssh):
    await ssh.role(allowed_users="ann", default_user="ann", allowed_user_key_lengths={"ed25519": 0})
    key = encoded("sk-ssh-ed25519@openssh.com", base64.b64decode(ED25519.split()[1])[-32:], b"ssh:")
    signed = (await ssh("update", "sign/r", public_key=key)).data["signed_key"]
    assert signed.startswith("sk-ssh-ed25519-cert-v01@openssh.com ")
    assert base64.b64decode(key.split()[1])[-44:] in base64.b64decode(signed.split()[1])


async def test_a_certificate_cannot_be_signed_again(ssh):
    await ssh.role(allowed_users="ann", default_user="ann")
    signed = (await ssh("update", "sign/r", public_key=ED25519)).data["signed_key"]
    with pytest.raises(InvalidRequest, match="failed to parse public_key"):
        await ssh("update", "sign/r", public_key=signed)


@pytest.mark.parametrize("key_type", ["ed25519", "ec"])
async def test_a_new_key_comes_with_its_certificate(ssh, key_type):
    await ssh.role(allowed_users="ann", default_user="ann")
    issued = (await ssh("update", "issue/r", key_type=key_type)).data
    assert issued.keys() == {"issuer_id", "serial_number", "signed_key", "private_key", "private_key_type"}
    assert "PRIVATE KEY" in issued["private_key"]


@pytest.mark.parametrize(("issuer", "algorithm"), [
    ({"key_type": "ec", "key_bits": 521}, "default"),
    ({"key_type": "ecdsa-sha2-nistp384", "key_bits": 2048}, "default"),
    ({"key_type": "rsa", "key_bits": 2048}, "default"),
    ({"key_type": "rsa", "key_bits": 2048}, "rsa-sha2-512"),
])  # fmt: skip
async def test_issuers_of_all_types_sign_keys_of_all_types(ssh, issuer, algorithm):
    await ssh("delete", "config/ca")
    await ssh("update", "config/ca", issuer)
    await ssh.role(allowed_users="ann", default_user="ann", algorithm_signer=algorithm)
    trusted = load_ssh_public_key((await ssh("read", "public_key")).body)
    for key in (ED25519, EC, RSA):
        certificate = await ssh.sign(key)
        assert certificate.signature_key() == trusted
        assert certificate.public_key() == load_ssh_public_key(key.encode())
