"""A certificate that a PKI mount of the server has revoked cannot log in."""

import ssl

import pytest
from caveau.common.errors import InvalidRequest
from cryptography import x509

from .test_cert import DER, Identity

ROLE = {"allow_any_name": True, "key_type": "ec", "ttl": "24h"}


@pytest.fixture(autouse=True)
async def root(server):
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    await server.call("update", "sys/auth/cert", {"type": "cert"})
    root = await write(server, "pki/root/generate/internal", common_name="Root", key_type="ec")
    await write(server, "pki/roles/devices", **ROLE)
    await write(server, "auth/cert/certs/devices", certificate=root["certificate"])
    return root


async def write(server, path, token=None, **body):
    return (await server.call("update", path, body, token)).data


def chain(*issued):
    return tuple(ssl.PEM_cert_to_DER_cert(each["certificate"]) for each in issued)


async def log_in(server, certificates):
    try:
        return (await server.call("update", "auth/cert/login", token="", peer_certificates=certificates)).auth
    except InvalidRequest:
        return None


async def test_only_the_revoked_certificate_is_rejected(server):
    lost, kept = [await write(server, "pki/issue/devices", common_name=name) for name in ("lost", "kept")]
    token = (await log_in(server, chain(lost)))["client_token"]
    await write(server, "pki/revoke", serial_number=lost["serial_number"])
    assert not await log_in(server, chain(lost))
    with pytest.raises(InvalidRequest, match="no chain"):
        await server.call("update", "auth/token/renew-self", token=token, peer_certificates=chain(lost))
    assert await log_in(server, chain(kept))


async def test_another_ca_can_use_the_same_name_and_serial_number(server):
    lost = await write(server, "pki/issue/devices", common_name="lost")
    await write(server, "pki/revoke", serial_number=lost["serial_number"])
    authority = Identity("Root", ca=True, hours=10**5)
    twin = Identity("lost", authority, serial=x509.load_der_x509_certificate(*chain(lost)).serial_number)
    server.clock.now = twin.certificate.not_valid_before_utc.timestamp() + 60
    await write(server, "auth/cert/certs/other", certificate=authority.pem)
    assert await log_in(server, (twin.certificate.public_bytes(DER),))


@pytest.mark.parametrize("trusted", ["leaf", "intermediate", "root"])
@pytest.mark.parametrize("revoked", ["intermediate", "root"])
async def test_a_revoked_ca_rejects_its_certificates(server, root, revoked, trusted):
    await write(server, "sys/mounts/sub", type="pki")
    request = await write(server, "sub/intermediate/generate/internal", common_name="Sub", key_type="ec")
    sub = await write(server, "pki/root/sign-intermediate", csr=request["csr"], common_name="Sub", ttl="48h")
    await write(server, "sub/intermediate/set-signed", certificate=sub["certificate"])
    await write(server, "sub/roles/devices", **ROLE)
    leaf = await write(server, "sub/issue/devices", common_name="laptop")
    anchor = {"leaf": leaf, "intermediate": sub, "root": root}[trusted]
    await write(server, "auth/cert/certs/devices", certificate=anchor["certificate"])
    certificates = chain(leaf, sub)
    assert await log_in(server, certificates)
    if revoked == "root":
        await write(server, "pki/issuer/default/revoke")
    else:
        await write(server, "pki/revoke", serial_number=sub["serial_number"])
    assert not await log_in(server, certificates)


async def test_a_pinned_certificate_logs_in_while_its_ca_has_a_valid_certificate(server, root):
    leaf = await write(server, "pki/issue/devices", common_name="laptop")
    await write(server, "auth/cert/certs/devices", certificate=leaf["certificate"])
    reissued = await write(server, "pki/root/generate/existing", common_name="Root", key_ref=root["key_id"])
    await write(server, f"pki/issuer/{root['issuer_id']}/revoke")
    assert await log_in(server, chain(leaf))
    await write(server, f"pki/issuer/{reissued['issuer_id']}/revoke")
    assert not await log_in(server, chain(leaf))


async def test_an_expired_certificate_of_a_ca_does_not_hide_the_revocation_of_its_successor(server, root):
    leaf = await write(server, "pki/issue/devices", common_name="laptop")
    await write(server, "auth/cert/certs/devices", certificate=leaf["certificate"])
    await write(server, "pki/root/generate/existing", common_name="Root", key_ref=root["key_id"], ttl="1h")
    await write(server, f"pki/issuer/{root['issuer_id']}/revoke")
    assert await log_in(server, chain(leaf))
    server.clock.advance(3601)
    assert not await log_in(server, chain(leaf))


@pytest.mark.parametrize("revoked", ["intermediate", "root", None])
async def test_the_expiry_of_a_ca_does_not_undo_a_revocation(server, revoked):
    await write(server, "sys/mounts/sub", type="pki")
    request = await write(server, "sub/intermediate/generate/internal", common_name="Sub", key_type="ec")
    sub = await write(server, "pki/root/sign-intermediate", csr=request["csr"], common_name="Sub", ttl="1h")
    await write(server, "sub/intermediate/set-signed", certificate=sub["certificate"])
    await server.call("patch", "sub/issuer/default", {"leaf_not_after_behavior": "permit"})
    await write(server, "sub/roles/devices", **ROLE)
    leaf = await write(server, "sub/issue/devices", common_name="laptop")
    await write(server, "auth/cert/certs/devices", certificate=leaf["certificate"])
    if revoked == "root":
        await write(server, "pki/issuer/default/revoke")
    elif revoked:
        await write(server, "pki/revoke", serial_number=sub["serial_number"])
    assert bool(await log_in(server, chain(leaf))) is (revoked is None)
    server.clock.advance(3601)
    assert bool(await log_in(server, chain(leaf))) is (revoked is None)


async def test_a_leased_certificate_outlives_an_expired_token_but_not_a_revoked_one(server):
    await write(server, "pki/roles/devices", **ROLE, generate_lease=True)
    await server.policy("issue", 'path "pki/issue/*" { capabilities = ["update"] }')
    tokens = [await server.token(["issue"], ttl="1h") for _ in range(2)]
    kept, lost = [await write(server, "pki/issue/devices", token, common_name="laptop") for token in tokens]
    await write(server, "auth/token/revoke-self", tokens[1])
    server.clock.advance(3700)
    while await server.reap():
        pass
    assert (await server.call("read", f"pki/cert/{kept['serial_number']}")).data["revocation_time"]
    assert await log_in(server, chain(kept))
    assert not await log_in(server, chain(lost))
    await write(server, "pki/revoke", serial_number=kept["serial_number"])
    assert not await log_in(server, chain(kept))
