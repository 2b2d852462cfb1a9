"""A revoked certificate cannot log in, whatever happens to its issuer or its mount, and in whichever namespace."""

import ssl
from contextlib import suppress

import pytest
from caveau.common.errors import InvalidRequest, StorageDamaged
from caveau.server.namespaces import certificate_revocations
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server

DAY = 86400


class Home(Server):
    namespace = ""

    async def write(self, path, /, **data):
        return (await self.call("update", path, data)).data

    async def add_ca(self, mount, ttl=20 * DAY):
        await self.write(f"sys/mounts/{mount}", type="pki")
        root = await self.write(f"{mount}/root/generate/internal", common_name=mount, key_type="ec", ttl=ttl)
        await self.write(f"{mount}/roles/any", allow_any_name=True, key_type="ec", ttl=DAY)
        return root["certificate"]

    async def issue(self, mount="pki"):
        return await self.write(f"{mount}/issue/any", common_name="laptop")

    async def logs_in(self, issued):
        chain = (ssl.PEM_cert_to_DER_cert(issued["certificate"]),)
        with suppress(InvalidRequest):
            return bool(await self.call("update", f"{self.namespace}auth/cert/login", {}, "", peer_certificates=chain))
        return False


@pytest.fixture(params=["", "team/"])
async def server(request, monkeypatch):
    monkeypatch.setattr(certificate_revocations, "_BATCH_SIZE", 3)
    server = await Home().start()
    server.namespace = request.param
    await server.write("sys/namespaces/team")
    await server.write(f"{server.namespace}sys/auth/cert", type="cert")
    await server.write(f"{server.namespace}auth/cert/certs/devices", certificate=await server.add_ca("pki"))
    yield server
    await server.core.stop()


REMOVALS = ["pki/roles/any", "pki/issuer/default", "pki/root", "sys/mounts/pki"]


@pytest.mark.parametrize("removed", REMOVALS)
async def test_a_revoked_certificate_stays_rejected(server, removed):
    lost, kept = await server.issue(), await server.issue()
    await server.write("pki/revoke", serial_number=lost["serial_number"])
    await server.call("delete", removed)
    await server.reap()
    await server.seal()
    await server.unseal()
    assert [await server.logs_in(each) for each in (lost, kept)] == [False, True]


@pytest.mark.parametrize("removed", REMOVALS)
async def test_the_certificates_of_a_revoked_ca_stay_rejected(server, removed):
    issued = await server.issue()
    assert await server.logs_in(issued)
    await server.write("pki/issuer/default/revoke")
    await server.call("delete", removed)
    assert not await server.logs_in(issued)
    await server.call("delete", "sys/mounts/pki")
    assert not await server.logs_in(issued)


async def test_only_revocations_are_kept_and_only_until_they_expire(server):
    async def kept():
        return {key: value for key, value in (await server.plain()).items() if "/sys/disabled-ca" in key}

    await server.add_ca("unused")
    await server.call("delete", "sys/mounts/unused")
    assert not await kept()
    await server.write("pki/revoke", serial_number=(await server.issue())["serial_number"])
    await server.call("delete", "sys/mounts/pki")
    assert await kept()
    assert not [value for value in (await kept()).values() if b"PRIVATE" in value]
    for seconds, is_kept in (DAY, True), (20 * DAY, False):
        server.clock.advance(seconds)
        await server.add_ca("later")
        await server.call("delete", "sys/mounts/later")
        assert bool(await kept()) == is_kept


async def test_a_damaged_record_does_not_let_the_certificate_in(server):
    lost, uuid = await server.issue(), server.tenant.router["pki/"].entry.uuid
    await server.write("pki/revoke", serial_number=lost["serial_number"])
    await server.call("delete", "sys/mounts/pki")
    await damage(server, f"sys/disabled-ca/{uuid}")
    with pytest.raises(StorageDamaged):
        await server.logs_in(lost)


async def pin_a_leaf_of_an_intermediate(server):
    """Return the intermediate's request and certificate, and the leaf."""
    await server.write("sys/mounts/sub", type="pki")
    csr = (await server.write("sub/intermediate/generate/internal", common_name="Sub", key_type="ec"))["csr"]
    signed = await server.write("pki/root/sign-intermediate", csr=csr, common_name="Sub", ttl=2 * DAY)
    await server.write("sub/intermediate/set-signed", certificate=signed["certificate"])
    await server.write("sub/roles/any", allow_any_name=True, key_type="ec", ttl=DAY)
    issued = await server.issue("sub")
    await server.write(f"{server.namespace}auth/cert/certs/devices", certificate=issued["certificate"])
    return csr, signed, issued


@pytest.mark.parametrize("is_disabled", [False, True])
async def test_a_deleted_intermediate_does_not_hide_the_revocation_of_its_renewal(server, is_disabled):
    csr, _, issued = await pin_a_leaf_of_an_intermediate(server)
    renewal = await server.write("pki/root/sign-intermediate", csr=csr, common_name="Sub", ttl=3 * DAY)
    await server.write("sub/intermediate/set-signed", certificate=renewal["certificate"])
    await server.call("delete", "sub/issuer/default")
    if is_disabled:
        await server.call("delete", "sys/mounts/sub")
    assert await server.logs_in(issued)
    await server.write("pki/revoke", serial_number=renewal["serial_number"])
    assert not await server.logs_in(issued)


@pytest.mark.parametrize("removed", ["sub/issuer/default", "sub/root", "sys/mounts/sub"])
async def test_removing_an_intermediate_does_not_hide_that_its_parent_has_revoked_it(server, removed):
    _, signed, issued = await pin_a_leaf_of_an_intermediate(server)
    await server.call("delete", removed)
    assert await server.logs_in(issued)
    await server.write("pki/revoke", serial_number=signed["serial_number"])
    assert not await server.logs_in(issued)
