"""Random changes of issuers and keys, revocations and tidy runs, after which a relying party checks each certificate.

The CAs share names, keys, key identifiers and serial numbers. The model knows only who signed a certificate, and
whether it was revoked. ``CAVEAU_PKI_EXAMPLES=2000`` tries more sequences.
"""

import asyncio
import os
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from caveau.common.clock import FakeClock
from caveau.common.errors import InvalidRequest, NotFound
from caveau.engines.pki import Pki
from caveau.tests.engines.conftest import Mount
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule, run_state_machine_as_test

from .conftest import PkiMount, System, certificate
from .external_ca import ExternalCa, new_key, pem
from .relying_party import listed_serials, ocsp_path, ocsp_says_revoked
from .test_tidy import wait_for_tidy

HOUR = 3600
KEYS = new_key(), new_key()
CAS = [ExternalCa("A", KEYS[0]), ExternalCa("A", KEYS[1]), ExternalCa("B", KEYS[0])]
SHARED_KEY_ID = b"shared"

cas = st.builds(lambda index, printable: replace(CAS[index], printable=printable), st.integers(0, 2), st.booleans())
key_ids = st.sampled_from(["usual", "other", "shared"])
serials, choices = st.integers(1, 3), st.integers(0, 7)
lifetimes = st.sampled_from([1000 * HOUR, 3 * HOUR])


def choose(items, choice):
    """Select one of ``items``, counting from the newest."""
    return list(items)[-1 - choice % len(items)]


class Revocations(RuleBasedStateMachine):
    def __init__(self):
        super().__init__()
        self.runner, self.clock = asyncio.Runner(), FakeClock()
        self.run = self.runner.run
        self.pki = PkiMount(Mount(Pki, self.clock))
        self.issuers = {}  # The CA and the certificate of each issuer in the mount, by ID.
        self.known = []  # The CA and the certificate of each issuer that has existed.
        self.keys = {}  # The ID of each key in the mount.
        self.signed = {}  # Each certificate that is not self-signed, by its CA and serial number.
        self.revoked = set()  # Keys of ``signed``.
        self.sharing = set()  # The CAs that have used SHARED_KEY_ID.
        self.has_deltas = False

    def teardown(self):
        with self.runner:
            self.check_all_cas()

    def post(self, path, **body):
        return self.run(self.pki.post(path, **body))

    def key_id(self, ca, kind):
        if kind == "shared":
            self.sharing.add(ca)
        return {"usual": ca.usual_key_id, "other": ca.usual_key_id[:8], "shared": SHARED_KEY_ID}.get(kind)

    def sign(self, ca, serial, key_id, lifetime, /, **subject):
        while (ca, serial) in self.signed:
            serial += 1
        expires = datetime.fromtimestamp(self.clock.time() + lifetime, UTC)
        self.signed[ca, serial] = ca.sign(serial, self.key_id(ca, key_id), expires=expires, **subject)
        return self.signed[ca, serial]

    def add_issuer(self, ca, issuer, *, with_key=True):
        data = self.post("issuers/import/bundle", pem_bundle=pem(issuer) + ca.key_pem * with_key)
        (id_,) = data["mapping"]
        self.issuers[id_] = ca, issuer
        self.known.append((ca, issuer))
        if data["imported_keys"]:
            (self.keys[ca.key],) = data["imported_keys"]

    def is_expired(self, signed):
        return signed.not_valid_after_utc.timestamp() <= self.clock.time()

    def is_issuer(self, signed):
        """The path ``revoke`` needs a whole server to authorize the revocation of an issuer."""
        return any(issuer == signed for _, issuer in self.issuers.values())

    def note_revocation(self, revoked):
        self.revoked |= {key for key, signed in self.signed.items() if signed == revoked}

    @initialize(ca=cas, key_id=key_ids, has_deltas=st.booleans())
    def start(self, ca, key_id, has_deltas):
        self.has_deltas = has_deltas
        self.post("config/crl", auto_rebuild=has_deltas, enable_delta=has_deltas, delta_rebuild_interval="1s")
        self.post("roles/any", allow_any_name=True, key_type="ec")
        self.import_root(ca, key_id, True)

    @rule(ca=cas, key_id=key_ids, with_key=st.booleans())
    def import_root(self, ca, key_id, with_key):
        self.add_issuer(ca, ca.root(self.key_id(ca, key_id)), with_key=with_key)

    @rule(ca=cas, key_id=key_ids, parent=cas, parent_key_id=key_ids, serial=serials, lifetime=lifetimes)
    def import_intermediate(self, ca, key_id, parent, parent_key_id, serial, lifetime):
        if parent != ca:
            subject = {"ca": ca, "ca_key_id": self.key_id(ca, key_id)}
            self.add_issuer(ca, self.sign(parent, serial, parent_key_id, lifetime, **subject))

    @rule(choice=choices)
    def import_again(self, choice):
        self.add_issuer(*choose(self.known, choice))

    @precondition(lambda self: self.issuers)
    @rule(choice=choices)
    def delete_issuer(self, choice):
        id_ = choose(self.issuers, choice)
        self.run(self.pki("delete", f"issuer/{id_}"))
        del self.issuers[id_]

    @precondition(lambda self: self.keys)
    @rule(choice=choices)
    def delete_key(self, choice):
        key = choose(self.keys, choice)
        with suppress(InvalidRequest):  # an issuer uses it
            self.run(self.pki("delete", f"key/{self.keys[key]}"))
            del self.keys[key]

    @precondition(lambda self: self.issuers)
    @rule(choice=choices, is_revoked=st.booleans())
    def issue(self, choice, is_revoked):
        id_ = choose(self.issuers, choice)
        try:
            leaf = certificate(self.post(f"issuer/{id_}/issue/any", common_name="a.example.com", ttl="2h"))
        except InvalidRequest:  # the issuer has no key, has expired or is revoked
            return
        issuer = self.issuers[id_][1]
        assert not any(self.signed[key] == issuer for key in self.revoked) or self.is_expired(issuer)
        self.signed[self.issuers[id_][0], leaf.serial_number] = leaf
        if is_revoked:
            self.revoke_serial(0)

    @rule(choice=choices, serial=serials, key_id=key_ids | st.none(), lifetime=lifetimes)
    def sign_elsewhere_and_revoke(self, choice, serial, key_id, lifetime):
        self.sign(choose(self.known, choice)[0], serial, key_id, lifetime)
        self.revoke_certificate(0)

    @rule(ca=cas, serial=serials, key_id=key_ids | st.none(), lifetime=lifetimes)
    def sign_elsewhere(self, ca, serial, key_id, lifetime):
        self.sign(ca, serial, key_id, lifetime)

    @precondition(lambda self: self.signed)
    @rule(choice=choices)
    def revoke_certificate(self, choice):
        (ca, _), signed = choose(self.signed.items(), choice)
        if self.is_issuer(signed):
            return
        try:
            data = self.post("revoke", certificate=pem(signed))
        except InvalidRequest:
            assert ca not in [ca for ca, _ in self.issuers.values()]
            return
        if data or not self.is_expired(signed):
            self.note_revocation(signed)

    @precondition(lambda self: self.signed)
    @rule(choice=choices)
    def revoke_serial(self, choice):
        number = choose(self.signed, choice)[1]
        serial = number.to_bytes((number.bit_length() + 7) // 8).hex(":")
        with suppress(NotFound):
            stored = certificate(self.run(self.pki.get(f"cert/{serial}")))
            if not self.is_issuer(stored) and (
                self.post("revoke", serial_number=serial) or not self.is_expired(stored)
            ):
                self.note_revocation(stored)

    @precondition(lambda self: self.issuers)
    @rule(choice=choices)
    def revoke_issuer(self, choice):
        id_ = choose(self.issuers, choice)
        self.post(f"issuer/{id_}/revoke")
        self.note_revocation(self.issuers[id_][1])

    @rule(hours=st.sampled_from([0, 4]))
    def tidy(self, hours):
        async def run():
            await self.pki.post("tidy", tidy_cert_store=True, tidy_revoked_certs=True, safety_buffer=1)
            assert (await wait_for_tidy(self.pki))["state"] == "Finished"

        self.clock.advance(hours * HOUR)
        self.run(run())

    @rule()
    def restart(self):
        self.run(self.pki.remount(Pki))
        self.pki.engine.context.system = System(self.pki.store)

    @precondition(lambda self: self.issuers)
    @rule(choice=choices)
    def check_issuer(self, choice):
        """This is no invariant, because fetching every CRL after each step would hide those that stay out of date."""
        self.check(choose(self.issuers, choice))

    def check_all_cas(self):
        for ca in {ca: None for ca, _ in self.known}:
            self.add_issuer(ca, ca.root(b"last" + ca.usual_key_id))
        for id_ in self.issuers:
            self.check(id_)

    def check(self, id_):
        ca, issuer = self.issuers[id_]
        if ca.key not in self.keys:
            return
        self.clock.advance(2)
        paths = ["crl/der", "crl/delta/der"][: 1 + self.has_deltas]
        listed = listed_serials(issuer, *(self.run(self.pki.raw(f"issuer/{id_}/{path}")) for path in paths))
        # Clients choose a CRL by name and key identifier, so CAs that agree in both share their entries.
        alike = {ca, *(other for other in self.sharing if other.common_name == ca.common_name)}
        may_be_listed = {serial for signer, serial in self.revoked if signer in alike}
        assert listed <= may_be_listed
        for (signer, serial), signed in self.signed.items():
            if signer == ca and not self.is_expired(signed):
                by_ocsp = ocsp_says_revoked(issuer, self.run(self.pki.raw(ocsp_path(issuer, signed))))
                if (ca, serial) in self.revoked:
                    assert serial in listed, "the CRL lacks a revoked certificate"
                    assert by_ocsp, "OCSP reports a revoked certificate as good"
                else:
                    assert not by_ocsp or serial in may_be_listed, "OCSP reports a valid certificate as revoked"


@pytest.mark.slow
def test_a_relying_party_rejects_exactly_the_revoked_certificates():
    examples = int(os.environ.get("CAVEAU_PKI_EXAMPLES", "60"))
    # Shrinking would take minutes, and the sequences are short.
    limits = settings(
        max_examples=examples, stateful_step_count=25, phases=[Phase.generate], suppress_health_check=list(HealthCheck)
    )
    run_state_machine_as_test(Revocations, settings=limits)
