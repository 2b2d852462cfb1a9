import secrets
from collections import Counter

import pytest
from caveau.server.access.tokens.accessors import Accessors


@pytest.fixture
def accessors():
    return Accessors(secrets.token_bytes(32))


def test_a_key_can_be_found_by_its_accessor_and_vice_versa(accessors):
    keys = [secrets.token_hex(16) for _ in range(500)] + ["0" * 32, "f" * 32, secrets.token_hex(16) + ".a1B2c3"]
    for key in keys:
        accessor = accessors.from_key(key)
        assert len(accessor.partition(".")[0]) == 32
        assert accessor != key
        assert accessors.to_key(accessor) == key


def test_other_servers_have_other_accessors(accessors):
    key = secrets.token_hex(16)
    other = Accessors(secrets.token_bytes(32))
    assert other.from_key(key) != accessors.from_key(key)
    assert other.to_key(accessors.from_key(key)) != key


def test_accessors_of_consecutive_keys_look_random(accessors):
    generated = [accessors.from_key(f"{number:032x}") for number in range(2000)]
    assert len(set(generated)) == 2000
    for position in range(32):
        assert max(Counter(text[position] for text in generated).values()) < 200


@pytest.mark.parametrize(
    "text",
    [
        "",
        "a",
        "b" * 31,
        "b" * 33,
        "9" * 5000,
        "A" * 32,
        "g" * 32,
        "é" * 32,
        "\ud800" * 32,
        " " * 32,
        "٣" * 32,
        "." * 32,
    ],
)
def test_an_invalid_accessor_belongs_to_no_token(accessors, text):
    assert accessors.to_key(text) == ""
