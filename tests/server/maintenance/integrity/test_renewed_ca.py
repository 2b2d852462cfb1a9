"""Repairs of revocations with more than two entries, because their CA was renewed or their serial number reused."""

import base64
from itertools import product

import pytest
from caveau.tests.engines.pki.external_ca import ExternalCa, pem
from caveau.tests.engines.pki.relying_party import listed_serials
from caveau.tests.server.harness import Server
from cryptography.x509 import ocsp

from .test_damaged_entries import repair, verify
from .test_revocations import ocsp_status, serials_in_crl

STATES = ("intact", "damaged", "missing")
# Without its index entry, a lost record leaves nothing to rebuild from.
CASES = [states for states in product(STATES, repeat=3) if states[0] == "intact" or states[1] != "missing"]


@pytest.fixture
async def server():
    server = await Server().start(("pki",))
    yield server
    await server.seal()


async def import_issuer(server, bundle):
    return (await server.call("update", "pki/issuers/import/bundle", {"pem_bundle": bundle})).data["imported_issuers"][
        0
    ]


def entries(server):
    """Return the index entries and then the records of all revocations."""
    return {key: value for key, value in sorted(server.store.copy().items()) if "/revoked" in key}


async def revoke(server, certificate):
    await server.call("update", "pki/revoke", {"certificate": pem(certificate)})
    return entries(server)


async def replace_entries(server, values):
    await server.store.commit(values)
    server.tenant.store.invalidate()


@pytest.mark.parametrize(("record", "index", "copy"), CASES)
@pytest.mark.parametrize("has_snapshot", [False, True])
async def test_a_certificate_stays_revoked_after_its_ca_was_renewed(server, has_snapshot, record, index, copy):
    ca = ExternalCa()
    await import_issuer(server, ca.bundle(b"former"))
    index_key, record_key = await revoke(server, ca.sign(7, b"former"))
    await server.call("delete", "pki/root")
    await import_issuer(server, ca.bundle(b"current"))
    assert await serials_in_crl(server) == [7]
    intact = entries(server)
    (copy_key,) = intact.keys() - {index_key, record_key}
    for key, state in ((record_key, record), (index_key, index), (copy_key, copy)):
        await replace_entries(server, {key: {"intact": intact[key], "damaged": bytes(60), "missing": None}[state]})
    older = {key: base64.b64encode(value).decode() for key, value in intact.items() if has_snapshot}

    await verify(server)
    await repair(server, entries=older, discard=True)

    assert await ocsp_status(server, "07") is ocsp.OCSPCertStatus.REVOKED
    await server.call("read", "pki/crl/rotate")
    assert await serials_in_crl(server) == [7]
    has_alarm = server.core.storage_health.has("lost_writes")
    if "intact" not in (record, index):
        assert has_alarm
    elif record == "intact" or copy != "damaged":
        assert not has_alarm
    await server.call("delete", "sys/storage/lost-writes")
    assert await verify(server) == []


@pytest.mark.parametrize("state", ["damaged", "missing", "outdated"])
async def test_the_record_of_a_shared_serial_number_is_rebuilt_with_all_revocations(server, state):
    cas = ExternalCa("First"), ExternalCa("Second")
    issuers = [await import_issuer(server, ca.bundle(b"former")) for ca in cas]
    first, _ = [await revoke(server, ca.sign(7, b"former")) for ca in cas]
    _, key = first
    await replace_entries(server, {key: {"damaged": bytes(60), "missing": None, "outdated": first[key]}[state]})
    await verify(server)
    await repair(server)
    for ca, issuer in zip(cas, issuers, strict=True):
        await server.call("delete", f"pki/issuer/{issuer}")
        renewed = await import_issuer(server, pem(root := ca.root(b"current")))
        assert listed_serials(root, (await server.call("read", f"pki/issuer/{renewed}/crl/der")).body) == {7}
