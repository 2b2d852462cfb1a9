"""Caveau's dataclasses behave like the standard ones, except that ``frozen`` is enforced only in tests."""

from __future__ import annotations

import copy
import dataclasses
from dataclasses import asdict, field, replace

import pytest
from caveau.framework.records import dataclass
from caveau.framework.token_params import TokenSettings


def define(dataclass, **options):
    @dataclass(**options)
    class Record:
        name: str
        secret: str = field(default="s", repr=False)
        seen: int = field(default=0, compare=False)
        parts: tuple[int, ...] = ()

    return Record


def assert_same_outcome(ours, theirs, operation) -> None:
    def outcome(cls):
        try:
            return operation(cls)
        except TypeError as error:
            return str(error).replace("'", "")

    assert outcome(ours) == outcome(theirs)


@pytest.mark.parametrize(
    "options", [{}, {"slots": True}, {"frozen": True, "slots": True}, {"frozen": True, "kw_only": True}, {"eq": False}]
)
def test_they_behave_like_standard_dataclasses(options):
    ours, theirs = define(dataclass, **options), define(dataclasses.dataclass, **options)
    for operation in (
        lambda cls: repr(cls(name="a", parts=(1,))),
        lambda cls: asdict(replace(cls(name="a"), secret="t")),
        lambda cls: cls(name="a") == cls(name="a", seen=1),
        lambda cls: cls(name="a") == cls(name="a", secret="t"),
        lambda cls: cls(name="a") == "a",
        lambda cls: copy.deepcopy(cls(name="a")).name,
        lambda cls: len({cls(name="a"), cls(name="a", seen=1)}),
        lambda cls: hasattr(cls(name="a"), "__dict__"),
        lambda cls: cls(name="a", other=1),
    ):
        assert_same_outcome(ours, theirs, operation)


def test_own_methods_stay():
    @dataclass(frozen=True)
    class Own:
        a: int = 0

        def __repr__(self) -> str:
            return "own"

        def __hash__(self) -> int:
            return 7

    assert (repr(Own()), hash(Own()), Own() == Own()) == ("own", 7, True)


def test_frozen_is_enforced_in_tests():
    for record, name in ((define(dataclass, frozen=True)(name="a"), "name"), (TokenSettings(), "token_ttl")):
        with pytest.raises(dataclasses.FrozenInstanceError):
            setattr(record, name, 1)
