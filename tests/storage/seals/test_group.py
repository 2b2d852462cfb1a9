"""Several seals wrap the root key, and any one of them can unwrap it."""

import base64
import json

import pytest
from caveau.common.errors import StoreError
from caveau.storage.seals import WrongSealKey
from caveau.storage.seals.group import SealGroup, SealHealth
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.seals.static import StaticSeal

ROOT = b"r" * 32


def static(letter):
    return StaticSeal(letter, {letter: letter.encode() * 32})


def group(names, **others):
    return SealGroup({name: static(name) for name in names} | others)


class FailingSeal:
    type = "failing"

    def __init__(self, error=StoreError):
        self._error = error

    async def wrap(self, value):
        raise self._error("unreachable")

    unwrap = wrap


async def test_a_single_seal_keeps_its_own_type_and_format():
    single = group("a")
    wrapped = await single.wrap(ROOT)
    assert (single.type, single.names) == ("static", ("a",))
    assert await static("a").unwrap(wrapped) == await group("ba").unwrap(wrapped) == ROOT
    assert await single.check_health(wrapped) == SealHealth(True, {})
    assert group("ab").may_unwrap("static")
    assert not group("ab").may_unwrap("transit")


async def test_each_of_several_seals_can_unwrap():
    assert (group("ab").type, group("ab").names) == ("multiseal", ("a", "b"))
    wrapped = await group("ab").wrap(ROOT)
    parts = json.loads(wrapped.removeprefix(b"caveau seals 1\n"))
    assert await static("b").unwrap(base64.b64decode(parts["b"])) == ROOT
    for remaining in (group("a"), group("cb"), SealGroup({"a": FailingSeal(), "b": static("b")})):
        assert remaining.is_named_in(wrapped)
        assert await remaining.unwrap(wrapped) == ROOT
    assert not group("c").is_named_in(wrapped)
    with pytest.raises(WrongSealKey, match="wrapped by 'a' and 'b', but the configuration has 'c'"):
        await group("c").unwrap(wrapped)


async def test_an_unreachable_seal_is_left_out_and_reported(caplog):
    degraded = group("a", b=FailingSeal())
    wrapped = await degraded.wrap(ROOT)
    assert "seal b is currently unable to unseal this server: unreachable" in caplog.messages
    assert await degraded.check_health(wrapped) == SealHealth(True, {"b": "unreachable"})
    assert degraded.renewal_errors() == {}  # these seals have no credentials to renew
    assert await group("ab").check_health(wrapped) == SealHealth(False, {})


@pytest.mark.parametrize(
    ("before", "after", "complete"), [("ab", "ab", True), ("ab", "a", False), ("a", "ab", False), ("ab", "abc", False)]
)
async def test_the_root_key_must_be_wrapped_again_when_the_seals_change(before, after, complete):
    assert await group(after).check_health(await group(before).wrap(ROOT)) == SealHealth(complete, {})


async def test_a_new_version_of_a_key_is_noticed_if_the_seal_has_versions():
    unversioned = ShamirSeal(b"s" * 32)
    wrapped = await group("a", b=unversioned).wrap(ROOT)
    assert await group("a", b=unversioned).check_health(wrapped) == SealHealth(True, {})
    assert await group("", a=static("z"), b=unversioned).check_health(wrapped) == SealHealth(False, {})


async def test_wrong_key_is_raised_only_if_no_failure_is_transient():
    wrapped = await group("ab").wrap(ROOT)
    with pytest.raises(WrongSealKey, match=r"a: .* configured with 'y'; b: .* configured with 'z'"):
        await group("", a=static("y"), b=static("z")).unwrap(wrapped)
    with pytest.raises(StoreError, match=r"^no seal could unseal this server: a: .*; b: unreachable$"):
        await group("", a=static("y"), b=FailingSeal()).unwrap(wrapped)
    with pytest.raises(StoreError, match=r"^unreachable$"):
        await group("", b=FailingSeal()).unwrap(wrapped)


async def test_wrapping_fails_if_no_seal_is_reachable_or_one_has_a_bug():
    with pytest.raises(StoreError, match="a: unreachable; b: unreachable"):
        await group("", a=FailingSeal(), b=FailingSeal()).wrap(ROOT)
    with pytest.raises(KeyError):
        await group("a", b=FailingSeal(KeyError)).wrap(ROOT)


@pytest.mark.parametrize("content", [b"{", b"[]", b'{"a": 1}', b'{"a": "!"}'])
async def test_a_damaged_value_is_rejected(content):
    with pytest.raises(WrongSealKey, match="damaged"):
        await group("ab").unwrap(b"caveau seals 1\n" + content)


async def test_closing_the_group_closes_each_seal():
    closed = group("ab")
    wrapped = await closed.wrap(ROOT)
    await closed.close()
    with pytest.raises(WrongSealKey):
        await closed.unwrap(wrapped)


def test_only_a_seal_that_cannot_renew_its_credentials_reports_an_error():
    failing = FailingSeal()
    failing.renewal_error = "the token has expired"
    assert group("a", b=failing).renewal_errors() == {"b": "the token has expired"}


async def test_a_renamed_seal_unwraps_its_part():
    wrapped = await group("ab").wrap(ROOT)
    assert await SealGroup({"static": static("b")}).unwrap(wrapped) == ROOT
    with pytest.raises(StoreError, match="but the configuration has 'kms': unreachable") as raised:
        await SealGroup({"kms": FailingSeal()}).unwrap(wrapped)
    assert not isinstance(raised.value, WrongSealKey)  # so the server retries
