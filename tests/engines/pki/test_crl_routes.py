"""Tests for complete and delta CRLs, and for when they are rebuilt."""

import asyncio
from datetime import UTC, datetime

import pytest
from caveau.common.errors import InvalidRequest, Unavailable
from caveau.engines.pki import revocation_store
from caveau.tests.support.rsa_keys import RSA, RSA_WITH_COMPOSITE_FACTOR
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import dsa, ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from .conftest import certificate
from .external_ca import ExternalCa, pem

HOUR = 3600


async def crl(pki, path="crl"):
    return x509.load_der_x509_crl(await pki.raw(path))


def number(parsed_crl):
    return parsed_crl.extensions.get_extension_for_class(x509.CRLNumber).value.crl_number


def serials(parsed_crl):
    return {entry.serial_number for entry in parsed_crl}


async def revoke(pki):
    data = await pki.issue()
    await pki.post("revoke", serial_number=data["serial_number"])
    return certificate(data).serial_number


@pytest.mark.parametrize("kind", ["rsa", "ec", "ed25519", "mldsa"])
async def test_crl_lists_revoked_certificates(pki, clock, kind):
    root = certificate(await pki.root(key_type=kind))
    await pki.post("roles/any", allow_any_name=True, key_type="ec")
    empty = await crl(pki)
    assert empty.is_signature_valid(root.public_key())
    assert serials(empty) == set()
    revoked = {await revoke(pki), await revoke(pki)}
    parsed_crl = await crl(pki)
    assert parsed_crl.is_signature_valid(root.public_key())
    assert serials(parsed_crl) == revoked
    assert number(parsed_crl) > number(empty)
    assert parsed_crl.next_update_utc.timestamp() == clock.time() + 72 * HOUR


async def test_a_crl_has_a_limited_size(ca):
    await ca.post("config/crl", max_crl_entries=1)
    revoked = {await revoke(ca)}
    assert serials(await crl(ca)) == revoked
    revoked.add(await revoke(ca))
    with pytest.raises(InvalidRequest, match="2 certificates are revoked, which is more than max_crl_entries allows"):
        await ca.get("crl/rotate")
    assert (await ca.post("config/crl", max_crl_entries=-1))["max_crl_entries"] == -1
    assert serials(await crl(ca)) == revoked


async def test_crl_is_rebuilt_only_on_change_or_expiry(ca, clock):
    first = await ca.raw("crl")
    clock.advance(HOUR)
    assert await ca.raw("crl") == first
    await revoke(ca)
    second = await ca.raw("crl")
    assert second != first
    clock.advance(72 * HOUR)
    assert (await crl(ca)).next_update_utc.timestamp() == clock.time() + 72 * HOUR


async def test_a_crl_is_good_until_the_next_download(ca, clock):
    """Clients download the CRL periodically. One that is about to expire would soon make them reject every
    certificate.
    """
    await crl(ca)
    for _ in range(5):
        clock.advance(24 * HOUR)
        assert (await crl(ca)).next_update_utc.timestamp() >= clock.time() + 36 * HOUR
    await ca.post("issuer/default", usage="issuing-certificates")
    last = await ca.raw("crl")
    clock.advance(35 * HOUR)
    assert await ca.raw("crl") == last  # the issuer cannot sign a newer one


async def test_an_issuer_that_signs_no_more_crls_keeps_its_last_one(ca, clock):
    """This happens after a new root has replaced it. Revocations still succeed, but are not published."""
    await revoke(ca)
    last, issued = await ca.raw("crl"), await ca.issue(ttl="100h")
    await ca.post("issuer/default", usage="read-only")
    response = await ca("update", "revoke", {"serial_number": issued["serial_number"]})
    assert "its issuer cannot sign any" in response.warnings[0]
    clock.advance(73 * HOUR)
    assert await ca.raw("crl") == await ca.raw("issuer/default/crl/der") == last
    await ca.post("issuer/default", usage="read-only,crl-signing")
    assert len(serials(await crl(ca))) == 2


async def test_crl_is_kept_while_the_key_is_unavailable(ca, clock, monkeypatch, caplog):
    """For example, a key in an external KMS."""
    kept, issued, key_requests = await ca.raw("crl"), await ca.issue(ttl="100h"), []

    async def fail(key):
        key_requests.append(key)
        raise Unavailable("no answer")

    with monkeypatch.context() as patch:
        patch.setattr(ca.engine, "private_key", fail)
        clock.advance(71 * HOUR)
        assert {await ca.raw("crl") for _ in range(5)} == {kept}
        assert len(key_requests) == 1, "each client has to wait for the key"
        assert "cannot be renewed: no answer" in caplog.text
        await ca.post("revoke", serial_number=issued["serial_number"])
        with pytest.raises(Unavailable):
            await ca.raw("crl")
    assert (await crl(ca)).next_update_utc.timestamp() == clock.time() + 72 * HOUR


async def test_clients_with_a_slow_clock_accept_a_new_crl(ca, clock):
    await revoke(ca)
    assert (await crl(ca)).last_update_utc.timestamp() == clock.time() - 30


async def test_concurrent_requests_share_one_crl_and_lose_no_revocation(ca):
    revoked = {await revoke(ca) for _ in range(3)}
    paths = ("crl", "crl/delta", "issuer/default/crl/der")
    assert len(set(await asyncio.gather(*(ca.raw(path) for path in paths * 5)))) == 2
    revoked.add(await revoke(ca))
    *_, late = await asyncio.gather(*(ca.raw(path) for path in paths), revoke(ca))
    assert serials(await crl(ca)) == {*revoked, late}
    assert await ca.raw("crl/delta") == await ca.raw("crl/delta")


async def test_delta_crls_list_new_revocations(ca, clock):
    old = await revoke(ca)
    await ca.post("config/crl", auto_rebuild=True, enable_delta=True)
    whole = await crl(ca)
    assert serials(whole) == {old}
    clock.advance(60)
    new = await revoke(ca)
    assert serials(await crl(ca)) == {old}
    assert serials(await crl(ca, "crl/delta")) == set()
    clock.advance(15 * 60)
    delta = await crl(ca, "crl/delta")
    assert serials(delta) == {new}
    assert delta.extensions.get_extension_for_class(x509.DeltaCRLIndicator).value.crl_number == number(whole)
    assert number(delta) > number(whole)
    clock.advance(60 * HOUR)  # 12 hours before it expires
    assert serials(await crl(ca)) == {old, new}
    assert serials(await crl(ca, "crl/delta")) == set()


async def test_a_delta_crl_has_what_was_revoked_while_the_complete_one_was_built(ca, clock, monkeypatch):
    await ca.post("config/crl", auto_rebuild=True, enable_delta=True)
    list_revoked, late = ca.engine._list_revocations, []

    async def slowly(storage, issuer):
        entries = await list_revoked(storage, issuer)
        late.append(await revoke(ca))
        clock.advance(5)
        return entries

    with monkeypatch.context() as patch:
        patch.setattr(ca.engine, "_list_revocations", slowly)
        assert serials(await crl(ca)) == set()
    clock.advance(15 * 60)
    assert serials(await crl(ca, "crl/delta")) == set(late) != set()


@pytest.fixture
def legacy_ca(clock):
    """Return a function that signs certificates with an external CA, without an authority key identifier."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "Old")])

    def signed(number, public=None):
        builder = x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(public or key.public_key())
        builder = builder.serial_number(number).add_extension(x509.BasicConstraints(public is None, None), True)
        builder = builder.not_valid_before(datetime.fromtimestamp(clock.time(), UTC))
        builder = builder.not_valid_after(datetime.fromtimestamp(clock.time() + HOUR, UTC))
        return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()

    signed.key = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    return signed


async def test_certificates_are_listed_although_one_with_a_weak_key_was_revoked(ca, legacy_ca):
    await ca.post("issuers/import/cert", pem_bundle=legacy_ca(7))
    for number, weak in enumerate((rsa.generate_private_key(65537, 1024), dsa.generate_private_key(1024)), 8):
        await ca.post("revoke", certificate=legacy_ca(number, weak.public_key()))
    key_info = (await ca("list", "certs/detailed")).data["key_info"]
    assert [key_info[serial]["key_type"] for serial in ("08", "09")] == ["rsa", "unknown"]


async def test_certificates_without_authority_key_id_are_in_the_crl(pki, clock, legacy_ca, monkeypatch):
    await pki.post("issuers/import/bundle", pem_bundle=legacy_ca(7) + legacy_ca.key)
    leaf, other = (legacy_ca(number, ec.generate_private_key(ec.SECP256R1()).public_key()) for number in (8, 9))
    await pki.post("revoke", certificate=leaf)
    assert serials(await crl(pki)) == {8}

    with monkeypatch.context() as earlier:  # store the revocation as older versions did
        earlier.setattr(revocation_store, "index_folders", lambda _, leaf: [revocation_store.claimed_authority(leaf)])
        revoked_at = (await pki.post("revoke", certificate=other))["revocation_time"]
    await pki.get("crl/rotate")
    assert serials(await crl(pki)) == {8, 9}
    clock.advance(5)
    assert (await pki.post("revoke", certificate=other))["revocation_time"] == revoked_at
    assert serials(await crl(pki)) == {8, 9}


async def test_each_issuer_has_its_own_crl(ca):
    await ca.root(common_name="Second", issuer_name="second")
    await ca.post("roles/second", allow_any_name=True, key_type="ec", issuer_ref="second")
    mine = await revoke(ca)
    data = await ca.issue("second")
    await ca.post("revoke", serial_number=data["serial_number"])
    assert serials(await crl(ca, "issuer/default/crl/der")) == {mine}
    assert serials(await crl(ca, "issuer/second/crl/der")) == {certificate(data).serial_number}


async def test_a_new_certificate_of_the_same_key_and_name_has_the_same_crl(ca):
    revoked = await revoke(ca)
    await ca.post("root/generate/existing", common_name="Example Root", issuer_name="again", ttl="1000h")
    assert serials(await crl(ca, "issuer/again/crl/der")) == {revoked}


async def replace_issuers(pki, bundle):
    await pki("delete", "root")
    return (await pki.post("issuers/import/bundle", pem_bundle=bundle))["imported_issuers"][0]


async def test_an_intermediate_stays_revoked_after_its_parent_was_renewed(pki):
    bundles = [*map(ExternalCa().bundle, (b"a", b"b", b"c"))]
    await replace_issuers(pki, bundles[0])
    request = await pki.post("intermediate/generate/internal", common_name="Sub", key_type="ec")
    data = await pki.post("root/sign-intermediate", csr=request["csr"], ttl="5h")
    for bundle in bundles:
        await replace_issuers(pki, bundle)
        await pki.post("revoke", serial_number=data["serial_number"])
        assert serials(await crl(pki)) == {certificate(data).serial_number}
    assert (await pki.get(f"issuer/{await replace_issuers(pki, data['certificate'])}"))["revoked"]


async def test_two_cas_revoke_the_same_serial_number_independently(ca):
    data, other = await ca.issue(), ExternalCa()
    serial = certificate(data).serial_number
    (issuer,) = (await ca.post("issuers/import/bundle", pem_bundle=other.bundle(b"a")))["imported_issuers"]
    await ca.post("revoke", certificate=pem(other.sign(serial, b"a")))
    assert (serials(await crl(ca)), serials(await crl(ca, f"issuer/{issuer}/crl/der"))) == (set(), {serial})
    await ca("delete", f"issuer/{issuer}")
    assert not (await ca.get(f"cert/{data['serial_number']}"))["revocation_time"]
    await ca.post("revoke", serial_number=data["serial_number"])
    assert serials(await crl(ca)) == {serial}


@pytest.mark.parametrize("key_id", [b"a", b"b"])
async def test_a_revocation_updates_both_crls_of_a_renewed_ca(pki, key_id):
    external, paths = ExternalCa(), []
    for bundle in map(external.bundle, (b"a", b"b")):
        (issuer,) = (await pki.post("issuers/import/bundle", pem_bundle=bundle))["imported_issuers"]
        paths.append(f"issuer/{issuer}/crl/der")
    assert [serials(await crl(pki, path)) for path in paths] == [set(), set()]  # both CRLs are now stored
    await pki.post("revoke", certificate=pem(external.sign(7, key_id)))
    assert [serials(await crl(pki, path)) for path in paths] == [{7}, {7}]


async def test_the_crl_numbers_of_a_renewed_ca_continue(pki):
    external = ExternalCa()
    await pki.post("issuers/import/bundle", pem_bundle=external.bundle(b"a"))
    former = await crl(pki)
    (issuer,) = (await pki.post("issuers/import/bundle", pem_bundle=external.bundle(b"b")))["imported_issuers"]
    assert number(await crl(pki, f"issuer/{issuer}/crl/der")) > number(former)


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_crl_is_built_without_reading_each_revocation(pki, monkeypatch, is_deleted):
    """Those of an earlier CA with the same name are read once, because any of them could be this CA's."""
    for external, key_id in ((ExternalCa(), b"former"), (ExternalCa(), b"current")):
        if is_deleted:
            await pki("delete", "root")
        await pki.post("issuers/import/bundle", pem_bundle=external.bundle(key_id))
        for serial in range(1, 41):
            await pki.post("revoke", certificate=pem(external.sign(serial + 100 * (key_id == b"current"), key_id)))
    await pki.get("crl/rotate")
    keys, get = set(), type(pki.store).get
    monkeypatch.setattr(type(pki.store), "get", lambda store, key: keys.add(key) or get(store, key))
    await pki.get("crl/rotate")
    assert keys
    assert not [key for key in keys if "/revoked/" in key]


async def test_disabled_crl_is_empty(ca):
    await revoke(ca)
    await ca.post("config/crl", disable=True)
    assert serials(await crl(ca)) == set()


async def test_invalid_settings_are_rejected(ca):
    for body, problem in (
        ({"expiry": "x"}, "given expiry could not be decoded"),
        ({"expiry": "0"}, "must be greater than 0"),
        ({"enable_delta": True}, "cannot be enabled when auto rebuilding is disabled"),
        ({"auto_rebuild": True, "auto_rebuild_grace_period": "73h"}, "strictly shorter than CRL expiry"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await ca.post("config/crl", **body)
    assert (await ca.get("config/crl"))["expiry"] == "72h"


async def test_resign_crls_merges_them(ca):
    first, text = await revoke(ca), (await ca.get("issuer/default/crl"))["crl"]
    second, later = await revoke(ca), (await ca.get("issuer/default/crl"))["crl"]
    data = await ca.post("issuer/default/resign-crls", crls=[text, later], crl_number=99)
    parsed_crl = x509.load_pem_x509_crl(data["crl"].encode())
    assert serials(parsed_crl) == {first, second}
    assert number(parsed_crl) == 99
    await ca.root(common_name="Other", issuer_name="other")
    with pytest.raises(InvalidRequest, match="CRL 1 was not signed by this issuer"):
        await ca.post("issuer/other/resign-crls", crls=text)


async def test_sign_revocation_list(ca):
    revoked = {"serial_number": "01:02", "revocation_time": "2025-01-01T00:00:00Z",
               "extensions": [{"id": "2.5.29.21", "value": "CgEB\n"}]}  # fmt: skip
    data = await ca.post("issuer/default/sign-revocation-list", crl_number=7, revoked_certs=[revoked])
    (entry,) = x509.load_pem_x509_crl(data["crl"].encode())
    assert entry.serial_number == 0x0102
    assert entry.extensions.get_extension_for_class(x509.CRLReason).value.reason == x509.ReasonFlags.key_compromise
    extension = {"id": "1.2.3", "value": "BQA="}
    for broken in (
        {"serial_number": "zz", "revocation_time": "2025-01-01T00:00:00Z"}, {"serial_number": "01"}, "x",
        {**revoked, "revocation_time": "1900-01-01T00:00:00Z"}, {**revoked, "extensions": [extension, extension]},
        {**revoked, "extensions": [{**extension, "id": "1.2" + f".{9**39}" * 28}]},
    ):  # fmt: skip
        with pytest.raises(InvalidRequest, match="entry 0 of revoked_certs"):
            await ca.post("issuer/default/sign-revocation-list", revoked_certs=[broken])


async def test_resigning_a_crl_with_a_malformed_entry_extension(ca):
    entry = {"serial_number": "01", "revocation_time": 1700000000, "extensions": [{"id": "2.5.29.21", "value": "enp6"}]}
    malformed = await ca.post("issuer/default/sign-revocation-list", revoked_certs=[entry])
    with pytest.raises(InvalidRequest, match="CRL 1 has an entry with a malformed extension"):
        await ca.post("issuer/default/resign-crls", crls=[malformed["crl"]])


async def test_revoke_with_key_validates_only_the_key_of_the_certificate(ca, legacy_ca):
    key = RSA_WITH_COMPOSITE_FACTOR
    text = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    await ca.post("issuers/import/cert", pem_bundle=legacy_ca(7))
    with pytest.raises(InvalidRequest, match="does not match the certificate"):
        await ca.post("revoke-with-key", certificate=legacy_ca(8, RSA.public_key()), private_key=text)
    with pytest.raises(InvalidRequest, match="RSA parameters are inconsistent"):
        await ca.post("revoke-with-key", certificate=legacy_ca(9, key.public_key()), private_key=text)


async def test_the_settings_of_vault_enterprise_are_returned_as_off(ca):
    for settings in (await ca.post("config/crl", unified_crl=True), await ca.get("config/crl")):
        for name in ("cross_cluster_revocation", "unified_crl", "unified_crl_on_existing_paths"):
            assert settings[name] is False


async def test_a_crl_has_a_revocation_behind_many_of_a_ca_with_the_same_name_and_key_id(pki):
    own = ExternalCa()
    for external, serials in ((ExternalCa(), range(1, 21)), (own, [0x7777])):
        await pki.post("issuers/import/bundle", pem_bundle=external.bundle(b"former"))
        for serial in serials:
            await pki.post("revoke", certificate=pem(external.sign(serial, b"former")))
        await pki("delete", "root")
    await pki.post("issuers/import/bundle", pem_bundle=own.bundle(b"current"))
    await pki.get("crl/rotate")
    assert [entry.serial_number for entry in await crl(pki)] == [0x7777]


async def test_a_copy_that_a_ca_with_the_same_name_has_signed_does_not_revoke_an_intermediate(pki):
    parent, namesake, intermediate = ExternalCa(), ExternalCa(), ExternalCa("Intermediate")
    real, copy = (signer.sign(7, None, ca=intermediate, ca_key_id=b"key") for signer in (parent, namesake))
    assert real.tbs_certificate_bytes == copy.tbs_certificate_bytes
    imported = await pki.post("issuers/import/bundle", pem_bundle=pem(real) + intermediate.key_pem)
    await pki.post("issuers/import/bundle", pem_bundle=namesake.bundle(b"other"))
    await pki.post("revoke", certificate=pem(copy))
    assert not (await pki.get(f"issuer/{imported['imported_issuers'][0]}"))["revoked"]
