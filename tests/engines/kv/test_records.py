"""Tests that stored secret records survive encoding and decoding."""

from caveau.engines.kv.records import Secret, make_version


def test_versions_round_trip():
    versions = {"1": make_version("t", "u", True), "2": make_version("t", "u"), "3": make_version("t")}
    secret = Secret(current_version=3, versions=versions)
    assert Secret.decode(secret.encode()) == secret


def test_a_version_that_was_stored_at_full_length_is_the_same():
    secret = Secret(current_version=1, versions={"1": make_version("t")})
    assert Secret.decode(secret.encode().replace(b'"1":"t"', b'"1":["t","",false]')) == secret
