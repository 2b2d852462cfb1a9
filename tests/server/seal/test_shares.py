"""Key shares: validation of share count and threshold, encodings, and collecting a threshold of shares."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.seal.shares import (
    ShareCollector,
    ShareConfig,
    check_nonce,
    decode_share,
    format_shares,
    split_key,
    validate_share_config,
)

SECRET = bytes(range(32))


@pytest.mark.parametrize(("shares", "threshold"), [(1, 1), (2, 2), (3, 2), (255, 2)])
def test_a_threshold_of_shares_gives_the_secret(shares, threshold):
    config, collector = ShareConfig(shares, threshold), ShareCollector()
    dealt = split_key(SECRET, config, validate_share_config(config, [], "seal"))
    assert len(set(dealt)) == shares
    for share in dealt[:threshold]:
        assert collector.add(share) is True
        assert collector.add(share) is False
    assert collector.progress == threshold
    assert collector.combine("problem") == SECRET
    assert collector.progress == 0


@pytest.mark.parametrize(
    ("shares", "threshold", "keys", "problem"),
    [
        (0, 0, [], "shares must be at least one"),
        (1, 0, [], "threshold must be at least one"),
        (2, 3, [], "threshold cannot be larger than shares"),
        (2, 1, [], "threshold must be greater than one for multiple shares"),
        (256, 2, [], "shares must be less than 256"),
        (2, 2, ["key"], "count mismatch between number of provided PGP keys and number of shares"),
    ],
)
def test_invalid_numbers_are_rejected(shares, threshold, keys, problem):
    with pytest.raises(InvalidRequest, match=f"^invalid seal configuration: {problem}$"):
        validate_share_config(ShareConfig(shares, threshold), keys, "seal")


def test_a_share_is_encrypted_for_its_holder_in_hex(alice):
    config = ShareConfig(1, 1)
    (message,) = split_key(SECRET, config, validate_share_config(config, [alice.public], "seal"))
    assert alice.read(message) == SECRET.hex()


def test_shares_are_shown_and_accepted_in_hex_and_base64():
    assert format_shares([b"\xff\x00"]) == {"keys": ["ff00"], "keys_base64": ["/wA="]}
    assert decode_share("ff\n 00") == decode_share("/w A=") == b"\xff\x00"
    for text, problem in [
        ("", "must be specified in request body as JSON"),
        ("!", "must be a valid hex or base64 string"),
    ]:
        with pytest.raises(InvalidRequest, match=f"^'key' {problem}$"):
            decode_share(text)


@pytest.mark.parametrize(("size", "problem"), [(15, "shorter than minimum 16"), (34, "longer than maximum 33")])
def test_a_share_of_an_impossible_size_is_rejected(size, problem):
    collector = ShareCollector()
    for add in (collector.add, lambda share, *prefix: collector.add_new(share, "rekey", *prefix)):
        for prefix in ([], ["invalid: "]):
            with pytest.raises(InvalidRequest, match=f"^{''.join(prefix)}key is {problem} bytes$"):
                add(bytes(size), *prefix)


def test_a_repeated_share_and_shares_that_do_not_match_are_reported():
    collector = ShareCollector()
    collector.add_new(bytes(16), "rekey")
    with pytest.raises(InvalidRequest, match="already been provided during this rekey operation"):
        collector.add_new(bytes(16), "rekey")
    collector.add_new(bytes(33), "rekey")
    with pytest.raises(InvalidRequest, match=r"^failed: all parts must be the same length"):
        collector.combine("failed")


def test_a_wrong_nonce_is_rejected():
    check_nonce("a", "a", "rekey")
    with pytest.raises(InvalidRequest, match='nonce for rekey is "a"'):
        check_nonce("b", "a", "rekey")
