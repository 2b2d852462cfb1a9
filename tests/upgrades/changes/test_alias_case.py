"""Aliases that differ only in case."""

from __future__ import annotations

import pytest
from caveau.tests.support.released import V0_3, V0_4

from .comparison import compared_with

pytestmark = pytest.mark.heavy


def entity_of(api, role, role_id):
    api.write(f"auth/approle/role/{role}", {"role_id": role_id})
    secret_id = api.write(f"auth/approle/role/{role}/secret-id").data["secret_id"]
    return api.write("auth/approle/login", {"role_id": role_id, "secret_id": secret_id}, "").auth["entity_id"]


@compared_with(V0_3)
def test_another_spelling_gets_another_entity(api, release):
    api.write("sys/auth/approle", {"type": "approle", "config": {"case_sensitive_alias": True}})
    entities = {entity_of(api, role, name) for role, name in enumerate(("kate", "KATE", "\N{KELVIN SIGN}ate"))}
    with release.fixed():
        assert len(entities) == 3


@compared_with(V0_3)
def test_a_user_keeps_their_entity(api, release):
    def add_alias(kind, name, **config):
        api.write(f"sys/auth/{kind}", {"type": kind, "config": config})
        alias = {"name": name, "mount_accessor": api.read(f"sys/auth/{kind}")["accessor"]}
        return api.write("identity/entity-alias", alias).data["canonical_id"]

    assert add_alias("userpass", "Kate") == api.log_in("kate")["entity_id"]
    assert add_alias("approle", "Kate") == entity_of(api, "a", "Kate")
    api.require("DELETE", "sys/auth/approle")
    assert add_alias("approle", "Kate", case_sensitive_alias=False) == entity_of(api, "a", "kate")


def disable_user(api, name):
    api.write("sys/auth/approle", {"type": "approle"})
    alias = {"name": name, "mount_accessor": api.read("sys/auth/approle")["accessor"]}
    entity = api.write("identity/entity-alias", alias).data["canonical_id"]
    api.write(f"identity/entity/id/{entity}", {"disabled": True})


@compared_with(V0_4)
def test_a_disabled_user_cannot_log_in_with_another_spelling(api, release):
    disable_user(api, "Kate")
    api.write("auth/approle/role/a", {"role_id": "kate"})
    login = {"role_id": "kate", "secret_id": api.write("auth/approle/role/a/secret-id").data["secret_id"]}
    reply = api.call("POST", "auth/approle/login", login, "")
    with release.fixed():
        assert not reply.ok


@compared_with(V0_4)
def test_users_log_in_with_the_spelling_of_their_aliases(api):
    disable_user(api, "Kate")
    alias = {"name": "Katie", "mount_accessor": api.read("sys/auth/approle")["accessor"]}
    assert api.write("identity/entity-alias", alias).data["canonical_id"] == entity_of(api, "a", "Katie")
