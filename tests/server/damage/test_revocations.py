"""What was revoked, disabled or restricted stays so after a repair, or the server reports lost writes."""

import base64
from contextlib import suppress

import pytest
from caveau.common.errors import CorruptEntry
from caveau.tests.server.damaging import damage, forget
from caveau.tests.server.harness import Server
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509 import ocsp

from .test_damaged_entries import data, repair, verify
from .test_older_versions import snapshot_entry


@pytest.fixture
async def server():
    server = await Server(keep_deleted_for=3600).start(("kv-v2", "pki"))
    yield server
    await server.seal()


async def revoked_serial(server):
    await server.call("update", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "9h"})
    await server.call("update", "pki/roles/lan", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    serial = (await server.call("update", "pki/issue/lan", {"common_name": "a.lan"})).data["serial_number"]
    await server.call("update", "pki/revoke", {"serial_number": serial})
    return serial


async def serials_in_crl(server):
    crl = x509.load_pem_x509_crl((await data(server, "pki/cert/crl"))["certificate"].encode())
    return [revoked.serial_number for revoked in crl]


async def ocsp_status(server, serial):
    pems = [(await data(server, f"pki/cert/{name}"))["certificate"].encode() for name in (serial, "ca")]
    builder = ocsp.OCSPRequestBuilder().add_certificate(*map(x509.load_pem_x509_certificate, pems), hashes.SHA1())
    request = base64.b64encode(builder.build().public_bytes(serialization.Encoding.DER)).decode()
    return ocsp.load_der_ocsp_response((await server.call("read", f"pki/ocsp/{request}")).body).certificate_status


@pytest.mark.parametrize("part", ["/revoked/", "/revoked-by/", "/revoked"])
async def test_a_damaged_revocation_holds_until_it_is_discarded_and_can_then_be_repeated(server, part):
    serial = await revoked_serial(server)
    for key in [key for key in await server.keys_stored() if part in key]:
        await damage(server, key)
    await verify(server)
    assert await repair(server) == {}
    with suppress(CorruptEntry):
        assert await ocsp_status(server, serial) is ocsp.OCSPCertStatus.REVOKED
    await server.call("read", "pki/crl/rotate")
    assert await serials_in_crl(server) == [int(serial.replace(":", ""), 16)]

    await server.call("delete", "sys/storage/lost-writes")
    await repair(server, discard=True)
    assert server.core.storage_health.has("lost_writes")
    await server.call("update", "pki/revoke", {"serial_number": serial})
    await server.call("read", "pki/crl/rotate")
    assert set(await serials_in_crl(server)) == {int(serial.replace(":", ""), 16)}
    assert await ocsp_status(server, serial) is ocsp.OCSPCertStatus.REVOKED


async def overwrite_end_of_index_key(server, end):
    (key,) = [key for key in await server.keys_stored() if "/revoked-by/" in key]
    await server.store.commit({key: None, key[: -len(end)] + end: bytes(34)})
    server.tenant.store.invalidate()


@pytest.mark.parametrize("end", ["\0" * 3, "\0" * 30, "/00"], ids=["time", "serial number", "slash"])
async def test_no_crl_is_built_until_an_index_entry_with_a_damaged_name_is_discarded(server, end):
    serial = await revoked_serial(server)
    await overwrite_end_of_index_key(server, end)
    with pytest.raises(CorruptEntry, match="verify -repair"):
        await server.call("read", "pki/crl/rotate")
    await verify(server)
    await repair(server, discard=True)
    assert server.core.storage_health.has("lost_writes")  # the name could have been that of another certificate
    await server.call("delete", "sys/storage/lost-writes")
    assert await verify(server) == []
    await server.call("update", "pki/revoke", {"serial_number": serial})
    assert await serials_in_crl(server) == [int(serial.replace(":", ""), 16)]


async def test_discarding_the_last_trace_of_a_revocation_reports_lost_writes(server):
    serial = await revoked_serial(server)
    await forget(server, "/revoked/" + serial.replace(":", "-"))
    await overwrite_end_of_index_key(server, "\0" * 3)
    await verify(server)
    assert list((await repair(server, discard=True)).values()) == ["discarded"]
    assert server.core.storage_health.has("lost_writes")


async def test_a_disabled_mount_does_not_come_back_because_its_deletion_is_damaged(server):
    await server.call("update", "kv-v2/data/wifi", {"data": {"password": "1"}})
    uuid = (await data(server, "sys/mounts/kv-v2"))["uuid"]
    older = await snapshot_entry(server, f"/core/mounts/{uuid}")
    await server.call("delete", "sys/mounts/kv-v2")
    await damage(server, f"core/deletions/{uuid}")
    await verify(server)
    assert await repair(server, entries=older) == {}
    assert "kv-v2/" not in await data(server, "sys/mounts")


async def test_the_default_provider_is_not_discarded_in_favor_of_one_that_allows_all_clients(server):
    await server.call("update", "identity/oidc/provider/default", {"allowed_client_ids": ["one", "two"]})
    older = await snapshot_entry(server, "oidc/provider/default")
    await server.call("update", "identity/oidc/provider/default", {"allowed_client_ids": ["one"]})
    await damage(server, "oidc/provider/default")
    await verify(server)
    assert list((await repair(server, entries=older, discard=True)).values()) == ["withheld"]


async def test_a_deleted_secret_is_restored_without_its_discarded_version(server):
    for value in "12":
        await server.call("update", "kv-v2/data/wifi", {"data": {"password": value}})
    await server.call("delete", "kv-v2/metadata/wifi")
    await damage(server, "deleted-versions/wifi/1")
    await verify(server)
    await repair(server, discard=True)
    await server.call("update", "kv-v2/restore/wifi")
    await server.call("delete", "sys/storage/lost-writes")
    assert await verify(server) == []
    versions = (await data(server, "kv-v2/metadata/wifi"))["versions"]
    assert [version["destroyed"] for version in versions.values()] == [True, False]
