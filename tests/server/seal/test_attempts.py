"""The life cycle of attempts to rekey and to generate a root token: nonces, cancellation and progress."""

from uuid import UUID

import pytest
from caveau.common.errors import InvalidRequest, OutcomeUnknown
from caveau.server.seal.generate_root import decode_token, encode_token


async def test_sealing_cancels_attempts(node):
    (key,) = await node.open(1, 1)
    nonces = [(await node.rekey.init(secret_shares=1, secret_threshold=1))["nonce"], (await node.root.init())["nonce"]]
    assert [UUID(nonce).version for nonce in nonces] == [4, 4]
    await node.core.seal()
    await node.core.unseal(key)
    assert not (await node.rekey.status())["started"]
    assert not (await node.root.status())["started"]


async def test_a_root_token_can_be_generated_again(node):
    (key,) = await node.open(1, 1)
    for _ in range(2):
        assert (await node.root.update(key, (await node.root.init())["nonce"]))["complete"]


async def test_a_rejected_rekey_does_not_start(node):
    await node.open(1, 1)
    with pytest.raises(InvalidRequest, match="threshold must be at least one"):
        await node.rekey.init(secret_shares=1)
    for _ in range(2):
        with pytest.raises(InvalidRequest, match="recovery rekeying not supported"):
            await node.rekey_recovery.init(secret_shares=1, secret_threshold=1)


@pytest.mark.parametrize("by", ["nonce", "token", "waiting"])
async def test_who_can_cancel_a_rekey(node, by):
    await node.open(1, 1)
    node.rekey.cancel_with_nonce("", needs_nonce=True)  # there is nothing to cancel
    nonce = (await node.rekey.init(secret_shares=1, secret_threshold=1))["nonce"]
    node.clock.advance(599)
    with pytest.raises(InvalidRequest, match="without a token, pass its nonce"):
        node.rekey.cancel_with_nonce("", needs_nonce=True)
    with pytest.raises(InvalidRequest, match=f'nonce for this rekey operation is "{nonce}"'):
        node.rekey.cancel_with_nonce("wrong", needs_nonce=False)
    node.clock.advance(by == "waiting")
    node.rekey.cancel_with_nonce(nonce if by == "nonce" else "", needs_nonce=by != "token")
    assert not (await node.rekey.status())["started"]


async def test_the_progress_of_a_rekey_and_of_its_verification_are_separate(node):
    keys, rekey = await node.open(), node.rekey
    with pytest.raises(InvalidRequest, match=r"^no rekey configuration found$"):
        await rekey.verify_status()
    with pytest.raises(InvalidRequest, match=r"^no rekey in progress$"):
        await rekey.verify(keys[0])
    nonce = (await rekey.init(secret_shares=2, secret_threshold=2, require_verification=True))["nonce"]
    await rekey.update(keys[0], nonce)
    with pytest.raises(InvalidRequest, match="already been provided during this generation operation"):
        await rekey.update(keys[0], nonce)
    with pytest.raises(InvalidRequest, match=r"^no rekey in progress$"):
        await rekey.verify(keys[0])
    assert ((await rekey.status())["progress"], (await rekey.verify_status())["progress"]) == (1, 0)
    new = await rekey.update(keys[1], nonce)
    await rekey.verify(new["keys"][0], new["verification_nonce"])
    assert ((await rekey.status())["progress"], (await rekey.verify_status())["progress"]) == (0, 1)
    with pytest.raises(InvalidRequest, match="'key' must be specified"):
        await rekey.verify()
    with pytest.raises(InvalidRequest, match=r"^failed to compute key for verification: all parts"):
        await rekey.verify("00" * 16, new["verification_nonce"])
    assert UUID((await rekey.verify_status())["nonce"]) != UUID(new["verification_nonce"])


async def test_new_shares_are_shown_if_it_is_unknown_whether_they_were_stored(node, monkeypatch):
    async def lose_connection(*arguments, **options):
        raise OutcomeUnknown("the connection was lost")

    (key,) = await node.open(1, 1)
    monkeypatch.setattr(node.core.barrier, "rekey", lose_connection)
    response = await node.rekey.update(key, (await node.rekey.init(secret_shares=1, secret_threshold=1))["nonce"])
    assert len(response["keys"]) == 1
    assert "Keep the old ones too" in response["warnings"][0]
    assert not (await node.rekey.status())["started"]


def test_encoding_a_token_removes_only_the_padding():
    assert encode_token("aav", "aaa") == "AAAX"


def test_decoding_needs_both_parts_and_survives_a_wrong_otp():
    for params in ({"otp": "aaa"}, {"encoded_token": "AAAA"}):
        with pytest.raises(InvalidRequest, match="is empty"):
            decode_token(**params)
    assert decode_token("////", "aaa") == {"token": "\N{REPLACEMENT CHARACTER}" * 3}
