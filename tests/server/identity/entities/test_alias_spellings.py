"""Aliases that differ only in case."""


def entity_of(api, role, role_id):
    api.write(f"auth/approle/role/{role}", {"role_id": role_id})
    secret_id = api.write(f"auth/approle/role/{role}/secret-id").data["secret_id"]
    return api.write("auth/approle/login", {"role_id": role_id, "secret_id": secret_id}, "").auth["entity_id"]


def test_another_spelling_gets_another_entity(api):
    api.write("sys/auth/approle", {"type": "approle", "config": {"case_sensitive_alias": True}})
    entities = {entity_of(api, role, name) for role, name in enumerate(("kate", "KATE", "\N{KELVIN SIGN}ate"))}
    assert len(entities) == 3


def test_a_user_keeps_their_entity(api):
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


def test_a_disabled_user_cannot_log_in_with_another_spelling(api):
    disable_user(api, "Kate")
    api.write("auth/approle/role/a", {"role_id": "kate"})
    login = {"role_id": "kate", "secret_id": api.write("auth/approle/role/a/secret-id").data["secret_id"]}
    assert not api.call("POST", "auth/approle/login", login, "").ok


def test_users_log_in_with_the_spelling_of_their_aliases(api):
    disable_user(api, "Kate")
    alias = {"name": "Katie", "mount_accessor": api.read("sys/auth/approle")["accessor"]}
    assert api.write("identity/entity-alias", alias).data["canonical_id"] == entity_of(api, "a", "Katie")


def test_another_spelling_does_not_select_an_alias_until_an_operator_chooses(api):
    api.write("sys/auth/approle", {"type": "approle"})
    accessor = api.read("sys/auth/approle")["accessor"]

    def select(name):
        yield api.call("POST", "identity/lookup/entity", {"alias_name": name, "alias_mount_accessor": accessor})
        yield api.call("POST", "identity/entity-alias", {"name": name, "mount_accessor": accessor})

    alias = api.write("identity/entity-alias", {"name": "KATE", "mount_accessor": accessor}).data["id"]
    entity = api.write(f"identity/entity-alias/id/{alias}", {"name": "KAte"}).data["canonical_id"]
    api.write("identity/entity-alias", {"name": "kate", "mount_accessor": accessor, "canonical_id": entity})
    assert all(reply.ok for reply in select("kate"))
    for reply in select("Kate"):
        assert "tune case_sensitive_alias" in str(reply.body.get("errors"))
    api.write("sys/auth/approle/tune", {"case_sensitive_alias": False})
    assert [reply.status for reply in select("KATE")] == [200, 200]


def test_a_revocation_finds_each_spelling_that_has_left_an_entity(api):
    api.write("sys/auth/approle", {"type": "approle", "config": {"case_sensitive_alias": True}})
    accessor = api.read("sys/auth/approle")["accessor"]

    def survives(names, revoked):
        former, tokens, entities = api.write("identity/entity").data["id"], {}, {}
        for name in names:
            role = {"role_id": name, "bind_secret_id": False, "secret_id_bound_cidrs": "127.0.0.0/8"}
            api.write(f"auth/approle/role/{name.encode().hex()}", role)
            alias = {"name": name, "mount_accessor": accessor}
            api.write("identity/entity-alias", alias | {"canonical_id": former})
            tokens[name] = api.write("auth/approle/login", {"role_id": name}, "").auth["client_token"]
            entities[name] = api.write("identity/entity").data["id"]
            api.write("identity/entity-alias", alias | {"canonical_id": entities[name]})
        api.write(f"identity/entity/id/{entities[revoked]}/lost-phone")
        return [name for name in names if api.accepts(tokens[name])]

    assert survives(["bob", "eve"], "bob") == ["eve"]
    remaining = survives(["Ann", "ann"], "Ann")
    assert "Ann" not in remaining
