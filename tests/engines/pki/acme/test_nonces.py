import pytest
from caveau.engines.pki.acme.nonces import Nonces
from caveau.engines.pki.acme.problems import BadNonce


def test_retried_request_keeps_its_nonce():
    nonces = Nonces()
    nonce = nonces.issue()
    nonces.consume(nonce, "a")
    nonces.consume(nonce, "a")
    for request in ("b", ""):
        with pytest.raises(BadNonce):
            nonces.consume(nonce, request)


def test_spent_nonce_cache_is_bounded():
    nonces = Nonces(max_used=3)
    issued = [nonces.issue() for _ in range(10)]
    for nonce in issued[4:8]:
        nonces.consume(nonce, "a")
    for nonce in (*issued[:4], issued[4]):  # older than the tracked window, so they may have been used
        with pytest.raises(BadNonce):
            nonces.consume(nonce, "b")
    nonces.consume(issued[8], "b")


def test_nonces_of_another_server_are_rejected():
    with pytest.raises(BadNonce):
        Nonces().consume(Nonces().issue(), "a")
