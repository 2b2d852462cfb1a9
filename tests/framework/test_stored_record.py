"""Older and newer server versions can read each other's stored records."""

import json
from typing import Annotated, Any

import pytest
from caveau.common.errors import StoredByNewer
from caveau.common.records import record_class
from caveau.framework import Field, Params
from caveau.framework.stored_record import from_stored, later_field, to_stored


@record_class(frozen=True, slots=True)
class Role:
    url: str
    size: int = 0


@record_class(frozen=True, slots=True)
class LaterRole:
    url: str
    size: int = 0
    region: str = later_field("")
    created: float = later_field(0.0, ignorable=True)


class Request(Params):
    url: Annotated[str, Field("A URL.")]


class LaterRequest(Request):
    region: Annotated[str, Field("A region.")] = later_field("")


def reload_as(record: object, cls: Any) -> Any:
    """Store ``record`` and read it back as the class ``cls``, as a server of another version would."""
    return from_stored(cls, json.loads(to_stored(record)))


@pytest.mark.parametrize(
    "record", [LaterRole("a"), LaterRole("a", 3, "eu"), LaterRole("a", created=5.0), LaterRole("a", 3, "eu", 5.0)]
)
def test_a_version_finds_all_that_it_has_stored(record: LaterRole) -> None:
    assert reload_as(record, LaterRole) == record


def test_a_later_version_reads_older_records() -> None:
    assert reload_as(Role("a", 3), LaterRole) == LaterRole("a", 3)


def test_an_older_version_reads_records_without_later_settings() -> None:
    # the format that even the first version can read
    assert json.loads(to_stored([LaterRole("a", 3)])) == [{"url": "a", "size": 3}]


def test_what_can_be_ignored_is_ignored() -> None:
    assert reload_as(LaterRole("a", 3, created=5.0), Role) == Role("a", 3)


def test_a_record_with_an_unknown_setting_is_rejected() -> None:
    with pytest.raises(
        StoredByNewer, match=r"settings that this version does not support \(region\): upgrade this server"
    ):
        reload_as(LaterRole("a", region="eu", created=5.0), Role)


def test_stored_parameters_follow_the_same_rules() -> None:
    assert reload_as(LaterRequest(url="a"), Request).url == "a"
    assert reload_as(LaterRequest(url="a", region="eu"), LaterRequest).region == "eu"
    with pytest.raises(StoredByNewer):
        reload_as(LaterRequest(url="a", region="eu"), Request)


def test_a_list_can_end_with_later_settings() -> None:
    assert from_stored(Role, ["a", 3]) == Role("a", 3)
    assert from_stored(Role, ["a", 3, {"created?": 5.0}]) == Role("a", 3)
    assert from_stored(LaterRole, ["a", 3, {"region": "eu"}]) == LaterRole("a", 3, "eu")
    with pytest.raises(StoredByNewer):
        from_stored(Role, ["a", 3, {"region": "eu"}])


def test_a_record_that_lacks_a_field_is_not_taken_for_a_newer_one() -> None:
    with pytest.raises(TypeError):
        from_stored(Role, {"size": 3})


def test_long_numbers_stay_exact() -> None:
    assert json.loads(to_stored(Role("a", 2**70)))["size"] == 2**70
