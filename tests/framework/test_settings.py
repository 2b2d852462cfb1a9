"""Settings are declared once, in the stored record. Request parameters, responses and storage are derived from it."""

from dataclasses import field
from typing import Annotated

import orjson
import pytest
from caveau.common.errors import InvalidRequest
from caveau.common.records import record_class
from caveau.framework.params import Field, Params
from caveau.framework.settings import Settings
from caveau.framework.wire import LINE, SECONDS


@record_class(frozen=True, slots=True)
class Config(Settings):
    url: Annotated[str, Field("URL of the server.", aliases=("address",))] = "https://example.com"
    groups: Annotated[tuple[str, ...], Field("Who may log in.")] = ()
    ttl: Annotated[int, Field("Lifetime of a session.", SECONDS)] = 60
    password: Annotated[str, Field("Password.", LINE, sensitive=True)] = field(default="", repr=False)
    rotated: float = 0.0

    def check(self) -> None:
        if "://" not in self.url:
            raise InvalidRequest("url is not a URL")


class Name(Params):
    name: Annotated[str, Field("Name.")]


class ConfigParams(Name, fields_of=Config):
    verify: Annotated[bool, Field("Try it first.")] = True


def load_params(**body: object) -> ConfigParams:
    return ConfigParams.load(body, {"name": "n"})[0]


def test_a_write_changes_only_what_it_sends():
    config = Config(ttl=5, rotated=1.5).changed(load_params(address="ldap://a", groups="a,b"))
    assert config == Config(url="ldap://a", groups=("a", "b"), ttl=5, rotated=1.5)


def test_a_replacing_write_resets_omitted_fields():
    assert Config.given(load_params(groups=["a"], password="p\n")) == Config(groups=("a",), password="p")


def test_a_read_shows_neither_secrets_nor_what_is_internal():
    assert Config(password="p").wire() == {"url": "https://example.com", "groups": (), "ttl": 60}


def test_what_is_stored_can_be_read():
    config = Config(groups=("a",), password="p", rotated=2.0)
    assert Config.load(config.dump()) == config
    assert orjson.loads(config.dump())["groups"] == ["a"]


def test_internal_fields_cannot_be_sent():
    _, warnings = ConfigParams.load({"rotated": 3}, {"name": "n"})
    assert "rotated" in warnings[0]


def test_invalid_settings_are_rejected():
    for write in (Config().changed, Config.given):
        with pytest.raises(InvalidRequest, match="url is not a URL"):
            write(load_params(url="x"))


def test_a_sensitive_field_must_be_excluded_from_repr():
    @record_class(frozen=True, slots=True)
    class Careless(Settings):
        password: Annotated[str, Field("Password.", sensitive=True)] = ""

    with pytest.raises(TypeError, match="password is sensitive"):
        Careless.specs()


def test_some_fields_of_a_class():
    part = ConfigParams.only("name", "ttl")
    p, warnings = part.load({"ttl": "1h", "url": "x"}, {"name": "n"})
    assert Config().changed(p) == Config(ttl=3600)
    assert "url" in warnings[0]
