"""Caveau's dataclasses behave like the standard ones, except that only mypy enforces ``frozen``."""

import copy
import dataclasses
from dataclasses import asdict, field, replace

import pytest
from caveau.auth.sdk import StoredRole
from caveau.common.records import record_class
from caveau.server.access.requests.request import LogicalRequest


def define(decorator, **options):
    @decorator(**options)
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
    ours, theirs = define(record_class, **options), define(dataclasses.dataclass, **options)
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
    @record_class(frozen=True)
    class Own:
        a: int = 0

        def __repr__(self) -> str:
            return "own"

        def __hash__(self) -> int:
            return 7

    assert (repr(Own()), hash(Own()), Own() == Own()) == ("own", 7, True)


def test_the_path_of_a_request_cannot_be_reassigned():
    with pytest.raises(AttributeError):
        LogicalRequest("id", "read", "secret/mine").path = "secret/yours"


@pytest.mark.parametrize("decorator", [dataclasses.dataclass, record_class, record_class(frozen=True, slots=True)])
def test_a_plugin_can_extend_a_public_record_and_assign_its_fields(decorator):
    @decorator
    class Role(StoredRole):
        audience: str = ""

        def __post_init__(self):
            self.audience = self.audience.lower()

    assert Role.load(Role(audience="Shop").dump()).audience == "shop"
