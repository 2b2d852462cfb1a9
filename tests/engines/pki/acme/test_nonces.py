from __future__ import annotations

import pytest
from caveau.engines.pki.acme.nonces import Nonces
from caveau.engines.pki.acme.problems import BadNonce


def test_a_request_that_runs_again_keeps_its_nonce():
    nonces = Nonces()
    nonce = nonces.issue()
    nonces.spend(nonce, "a")
    nonces.spend(nonce, "a")
    for request in ("b", ""):
        with pytest.raises(BadNonce):
            nonces.spend(nonce, request)


def test_what_is_remembered_is_bounded():
    nonces = Nonces(remembered=3)
    issued = [nonces.issue() for _ in range(10)]
    for nonce in issued[4:8]:
        nonces.spend(nonce, "a")
    for nonce in (*issued[:4], issued[4]):  # older than the tracked window, so they may have been used
        with pytest.raises(BadNonce):
            nonces.spend(nonce, "b")
    nonces.spend(issued[8], "b")


def test_those_of_another_server():
    with pytest.raises(BadNonce):
        Nonces().spend(Nonces().issue(), "a")
