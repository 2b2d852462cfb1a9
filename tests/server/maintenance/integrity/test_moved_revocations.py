"""Every combination of intact, outdated, damaged and missing entries of a revocation that has changed its authority."""

import base64
from itertools import product

import pytest
from caveau.tests.engines.pki.reissued_ca import ca_bundles
from caveau.tests.server.harness import Server
from cryptography.x509 import ocsp

from .test_damaged_entries import repair, verify
from .test_revocations import ocsp_status, serials_in_crl

STATES = ("intact", "damaged", "missing")
CASES = [
    (record, index, former_index)
    for record, index, former_index in product((*STATES, "outdated"), STATES, STATES)
    # Without an index entry, a lost record leaves nothing to rebuild from.
    if not (record in ("damaged", "missing") and index == former_index == "missing")
    # No check can tell this from the state before the move.
    and (record, index, former_index) != ("outdated", "missing", "intact")
]


@pytest.fixture
async def server():
    server = await Server().start(("pki",))
    yield server
    await server.seal()


async def revoke(server, serial):
    """Revoke a certificate, and return the stored index entry and record, in this order."""
    await server.call("update", "pki/revoke", {"serial_number": serial})
    return {key: value for key, value in sorted(server.store.copy().items()) if "/revoked" in key}


async def move_revocation(server, key_identifiers):
    """Return a serial number, and the entries of its revocation before and after its CA was reissued."""
    former, current = ca_bundles(*key_identifiers)
    await server.call("update", "pki/issuers/import/bundle", {"pem_bundle": former})
    await server.call("update", "pki/roles/lan", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    serial = (await server.call("update", "pki/issue/lan", {"common_name": "a.lan"})).data["serial_number"]
    before = await revoke(server, serial)
    await server.call("delete", "pki/root")
    await server.call("update", "pki/issuers/import/bundle", {"pem_bundle": current})
    return serial, before, await revoke(server, serial)


@pytest.mark.parametrize(("record", "index", "former_index"), CASES)
@pytest.mark.parametrize("snapshot", ["none", "before", "after"])
@pytest.mark.parametrize("key_identifiers", [(b"a", b"b"), (b"b", b"a")], ids=["one order", "the other order"])
async def test_a_certificate_stays_revoked(server, key_identifiers, snapshot, record, index, former_index):
    serial, before, after = await move_revocation(server, key_identifiers)
    (former_key, record_key), (index_key, _) = before, after
    for key, state in ((record_key, record), (index_key, index), (former_key, former_index)):
        values = {"intact": (before | after)[key], "outdated": before.get(key), "damaged": bytes(60), "missing": None}
        await server.store.commit({key: values[state]})
    server.tenant.store.invalidate()
    older = {"none": {}, "before": before, "after": after}[snapshot]

    await verify(server)
    await repair(server, entries={key: base64.b64encode(value).decode() for key, value in older.items()}, discard=True)

    assert await ocsp_status(server, serial) is ocsp.OCSPCertStatus.REVOKED
    has_alarm = server.core.storage_health.has("lost_writes")
    if record == "outdated" or "intact" not in (record, index):
        assert has_alarm
    elif former_index == "missing" and snapshot != "before":
        assert not has_alarm
    if record != "intact" and index == "missing":  # no entry is left that names the current authority
        await revoke(server, serial)
    assert await serials_in_crl(server) == [int(serial.replace(":", ""), 16)]
    await server.call("delete", "sys/storage/lost-writes")
    assert await verify(server) == []
