"""What was revoked, disabled or restricted stays so after a repair, even one that discards entries."""

import base64

import pytest
from caveau.framework.errors import CorruptEntry
from caveau.server.maintenance.integrity.engine import PLACEHOLDER
from caveau.tests.server.damaging import damage, forget, key_ending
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


@pytest.mark.parametrize("discard", [False, True])
async def test_a_revocation_is_rebuilt_although_both_of_its_entries_are_damaged(server, discard):
    serial = await revoked_serial(server)
    for key in [key for key in await server.keys_stored() if "/revoked" in key]:
        await damage(server, key)
    await verify(server)
    assert list((await repair(server, discard=discard)).values()) == ["rebuilt", "repaired"]
    assert (await data(server, f"pki/cert/{serial}"))["revocation_time"]
    assert server.core.storage_health.has("lost_writes")  # nothing authenticates the name
    await server.call("delete", "sys/storage/lost-writes")
    assert await verify(server) == []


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
    assert await serials_in_crl(server) == [int(serial.replace(":", ""), 16)]


async def test_a_revocation_is_not_rebuilt_from_a_damaged_name(server):
    serial = await revoked_serial(server)
    await overwrite_end_of_index_key(server, "\0" * 3)
    await damage(server, "/revoked/" + serial.replace(":", "-"))
    await verify(server)
    assert await repair(server) == {}
    with pytest.raises(CorruptEntry):
        await data(server, f"pki/cert/{serial}")
    await repair(server, discard=True)
    assert server.core.storage_health.has("lost_writes")


async def test_a_revocation_is_not_rebuilt_for_a_damaged_authority(server):
    serial = await revoked_serial(server)
    (key,) = [key for key in await server.keys_stored() if "/revoked-by/" in key]
    await overwrite_end_of_index_key(server, "xyz/" + key.rpartition("/")[2])
    await damage(server, "/revoked/" + serial.replace(":", "-"))
    await verify(server)
    assert "repaired" not in (await repair(server)).values()
    with pytest.raises(CorruptEntry):
        await data(server, f"pki/cert/{serial}")


async def test_an_intact_index_entry_restores_a_revocation_although_the_crls_are_lost(server):
    serial = await revoked_serial(server)
    await server.store.commit(dict.fromkeys(key for key in await server.keys_stored() if "/crl/" in key))
    await damage(server, "/revoked/" + serial.replace(":", "-"))
    await verify(server)
    assert list((await repair(server)).values()) == ["repaired"]


async def test_discarding_the_last_trace_of_a_revocation_reports_lost_writes(server):
    serial = await revoked_serial(server)
    await forget(server, "/revoked/" + serial.replace(":", "-"))
    await overwrite_end_of_index_key(server, "\0" * 3)
    await verify(server)
    assert list((await repair(server, discard=True)).values()) == ["discarded"]
    assert server.core.storage_health.has("lost_writes")


async def test_the_last_trace_of_a_revocation_is_restored_from_a_snapshot(server):
    serial = await revoked_serial(server)
    index, record = sorted(key for key in await server.keys_stored() if "/revoked" in key)
    older = await snapshot_entry(server, index)
    await server.store.commit({record: None, index: bytes(34)})
    server.tenant.store.invalidate()
    await verify(server)
    assert sorted((await repair(server, entries=older, discard=True)).values()) == ["repaired", "restored"]
    assert (await data(server, f"pki/cert/{serial}"))["revocation_time"]


@pytest.mark.parametrize("auto_rebuild", [False, True])
async def test_a_revocation_from_a_snapshot_returns_to_the_crl(server, auto_rebuild):
    serial = await revoked_serial(server)
    await server.call("update", "pki/config/crl", {"auto_rebuild": auto_rebuild})
    index, record = sorted(key for key in await server.keys_stored() if "/revoked" in key)
    older = await snapshot_entry(server, index)
    await server.store.commit({record: None, index: None})
    server.tenant.store.invalidate()
    await server.call("read", "pki/crl/rotate")
    assert await serials_in_crl(server) == []
    await server.store.commit({index: PLACEHOLDER})
    await verify(server)
    await repair(server, entries=older)
    assert await serials_in_crl(server) == [int(serial.replace(":", ""), 16)]


@pytest.mark.parametrize("part", ["serial number", "time"])
async def test_an_implausible_name_revokes_nothing(server, part):
    serial = (await revoked_serial(server)).replace(":", "-")
    index, record = sorted(key for key in await server.keys_stored() if "/revoked" in key)
    name = index.replace(serial, "01") if part == "serial number" else index + "9" * 9
    await server.store.commit({record: None, index: None, name: bytes(34)})
    server.tenant.store.invalidate()
    await verify(server)
    assert await repair(server) == {}
    assert [key for key in await server.keys_stored() if "/revoked" in key] == [name]
    assert server.core.storage_health.has("lost_writes")


@pytest.mark.parametrize("source", ["index", "snapshot"])
async def test_a_revocation_is_recovered_despite_a_damaged_name(server, source):
    serial = await revoked_serial(server)
    record = "/revoked/" + serial.replace(":", "-")
    older = await snapshot_entry(server, record) if source == "snapshot" else {}
    await overwrite_end_of_index_key(server, "\0" * 3)
    if source == "index":
        await verify(server)
        await repair(server)  # this adds the intact name after the damaged one
    await server.store.commit({await key_ending(server, record): bytes(84)})
    await verify(server)
    await repair(server, entries=older)
    assert (await data(server, f"pki/cert/{serial}"))["revocation_time"]
    assert server.core.storage_health.has("lost_writes")  # nothing shows what the damaged name was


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
    assert await verify(server) == []
    versions = (await data(server, "kv-v2/metadata/wifi"))["versions"]
    assert [version["destroyed"] for version in versions.values()] == [True, False]
