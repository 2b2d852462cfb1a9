from typing import Any

from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt, protobuf

from .conftest import restart
from .old_data import mount

MOUNT = {"core/mounts/i": mount("identity/", "identity", "i")}
TIME = {1: 1_700_000_000, 2: 500_000_000}


def bucket(kind: str, *objects: dict[int, Any]) -> bytes:
    """Build a storage packer bucket, in which Vault stores several entities or groups."""
    items = [
        {1: message.get(2 if kind == "Entity" else 1, ""), 2: {1: f"identity.{kind}", 2: message}}
        for message in objects
    ]
    return protobuf({1: "bucket", 2: items})


def entity(id_: str, name: str, **rest: Any) -> dict[int, Any]:
    return {2: id_, 3: name, 5: TIME, 6: TIME} | {int(field[1:]): value for field, value in rest.items()}


def alias(id_: str, accessor: str, name: str) -> dict[int, Any]:
    return {1: id_, 4: accessor, 7: name, 8: TIME, 9: TIME, 6: [{1: "role", 2: "web"}], 12: [{1: "shift", 2: "night"}]}


async def data(server: Server, path: str, **params: Any) -> dict[str, Any]:
    """Return the response data of a write to ``path``, or of a read if there are no parameters."""
    response_data: dict[str, Any] = (await server.call("update" if params else "read", path, params)).data
    return response_data


async def test_entities_keep_their_ids_aliases_and_merged_ids(server: Server) -> None:
    ann = entity("e1", "Ann", _1=[alias("a1", "acc", "ann")], _4=[{1: "team", 2: "red"}], _7=["gone"], _8=["app"])
    local = protobuf({2: [{1: "e1", 2: {1: "LocalAliases", 2: {1: [alias("a2", "here", "ann")]}}}]})
    await adopt(
        server,
        MOUNT
        | {
            "logical/i/packer/buckets/7": bucket("Entity", ann, entity("e2", "Bob", _11=1)),
            "logical/i/packer/local-aliases/buckets/7": local,
        },
    )
    await restart(server)
    stored_entity = await data(server, "identity/entity/name/ann")
    assert (stored_entity["id"], stored_entity["policies"], stored_entity["metadata"]) == (
        "e1",
        ("app",),
        {"team": "red"},
    )
    assert stored_entity["creation_time"] == "2023-11-14T22:13:20.5Z"
    assert stored_entity["merged_entity_ids"] == ("gone",)
    for accessor in ("acc", "here"):
        looked_up = await data(server, "identity/lookup/entity", alias_name="ANN", alias_mount_accessor=accessor)
        assert looked_up["id"] == "e1"
    assert stored_entity["aliases"][0]["custom_metadata"] == {"shift": "night"}
    profile = await server.tenant.identity.profile(server.tenant.store, "gone")
    assert profile is not None, "tokens of a merged entity go on"
    assert profile.id == "e1"
    assert (await data(server, "identity/entity/name/bob"))["disabled"]


async def test_names_that_differ_only_in_case(server: Server) -> None:
    report = await adopt(
        server,
        MOUNT
        | {
            "logical/i/packer/buckets/1": bucket("Entity", entity("e1", "ann", _1=[alias("a1", "acc", "ann")])),
            "logical/i/packer/buckets/2": bucket("Entity", entity("e2", "Ann", _1=[alias("a2", "acc", "Ann")])),
            "logical/i/packer/group/buckets/1": bucket("Group", {1: "g1", 2: "staff"}, {1: "g2", 2: "Staff"}),
        },
    )
    left = ["identity/entity/id/e2", "identity/entity-alias/id/a2", "identity/group/id/g2"]
    assert [skipped.path for skipped in report.warnings] == left
    assert (await data(server, "identity/group/id/g2"))["name"] == "Staff-g2"
    assert (await data(server, "identity/entity/name/ann"))["id"] == "e1"
    assert (await data(server, "identity/entity/id/e2"))["name"] == "Ann-e2"


async def test_a_second_alias_on_a_mount_gets_a_copy_of_its_entity(server: Server) -> None:
    aliases = [alias("a1", "acc", "ann"), alias("a2", "acc", "kim"), alias("a3", "acc", "ANN"), alias("a4", "b", "ann")]
    secret = {1: "m1", 2: {1: "phone", 2: {1: "Shop", 2: 30, 4: 6, 5: 1, 6: 20, 8: "e1"}}}
    shared = entity("e1", "ann", _1=aliases, _7=["merged"], _8=["app"], _10=[secret])
    report = await adopt(
        server,
        MOUNT
        | {
            "logical/i/packer/buckets/1": bucket("Entity", shared),
            "logical/i/packer/group/buckets/1": bucket("Group", {1: "g1", 2: "staff", 5: ["merged"]}),
            "sys/mfa/totpkeys/m1/e1": {"key": "THUA2JXVWQJ7353VO5DJ3AUW33H3ZYCD"},
            "sys/login-mfa/method/m1": protobuf({1: "totp", 2: "phone", 3: "m1", 6: {1: "Shop", 2: 30, 4: 6}}),
            "sys/login-mfa/enforcement/r1": protobuf({1: "second", 3: ["m1"], 7: ["merged"], 8: "r1"}),
            "sys/login-mfa/enforcement/r2": protobuf({1: "other", 3: ["m1"], 7: ["e2"], 8: "r2"}),
        },
    )
    await restart(server)
    assert [warning.path[-2:] for warning in report.warnings] == ["a2", "a3"]
    assert "deny rules" in report.warnings[0].reason
    assert [each["id"] for each in (await data(server, "identity/entity/id/e1"))["aliases"]] == ["a1", "a4"]
    kim = await data(server, "identity/lookup/entity", alias_name="kim", alias_mount_accessor="acc")
    assert (kim["name"], kim["policies"], kim["group_ids"]) == ("ann-a2", ("app",), ["g1"])
    for name, expected in (("second", ["merged", kim["id"]]), ("other", ["e2"])):
        assert list((await data(server, f"identity/mfa/login-enforcement/{name}"))["identity_entity_ids"]) == expected
    assert await server.tenant.identity.mfa.key(server.tenant.store, "m1", kim["id"])


async def test_groups_keep_their_members_and_subgroups(server: Server) -> None:
    inner = {1: "g1", 2: "inner", 4: ["g2"], 5: ["e1", "merged", "nobody"], 7: TIME, 8: TIME, 12: "internal"}
    outer = {1: "g2", 2: "outer", 3: ["app"], 7: TIME, 8: TIME, 12: "internal"}
    outside = {1: "g3", 2: "outside", 7: TIME, 8: TIME, 11: alias("a3", "acc", "red"), 12: "external"}
    report = await adopt(
        server,
        MOUNT
        | {
            "logical/i/packer/buckets/1": bucket("Entity", entity("e1", "ann"), entity("e2", "bob", _7=["merged"])),
            "logical/i/packer/group/buckets/1": bucket("Group", inner, outside),
            "logical/i/packer/group/buckets/2": bucket("Group", outer),
        },
    )
    await restart(server)
    group = await data(server, "identity/group/name/outer")
    assert (group["id"], group["member_group_ids"]) == ("g2", ("g1",))
    assert sorted((await data(server, "identity/group/id/g1"))["member_entity_ids"]) == ["e1", "e2"]
    assert (await server.tenant.identity.profile(server.tenant.store, "e1")).policies == ("app",)
    looked_up = await data(server, "identity/lookup/group", alias_name="red", alias_mount_accessor="acc")
    assert looked_up["id"] == "g3"
    assert [(skipped.path, skipped.reason[:2]) for skipped in report.warnings] == [("identity/group/id/g1", "1 ")]


async def test_totp_mfa_keeps_working(server: Server) -> None:
    key = "THUA2JXVWQJ7353VO5DJ3AUW33H3ZYCD"
    settings = {1: "Shop", 2: 30, 4: 6, 5: 1, 6: 20, 8: "e1"}
    await adopt(
        server,
        MOUNT
        | {
            "logical/i/packer/buckets/1": bucket(
                "Entity", entity("e1", "ann", _10=[{1: "m1", 2: {1: "phone", 2: settings}}])
            ),
            "sys/mfa/totpkeys/m1/e1": {"key": key},
            "sys/login-mfa/method/m1": protobuf(
                {1: "totp", 2: "phone", 3: "m1", 6: {1: "Shop", 2: 30, 4: 6, 5: 1, 6: 20}}
            ),
            "sys/login-mfa/enforcement/r1": protobuf({1: "second", 3: ["m1"], 7: ["e1"], 8: "r1"}),
            "sys/login-mfa/method/m2": protobuf({1: "strange", 3: "m2"}),
        },
    )
    await restart(server)
    secret = await server.tenant.identity.mfa.secrets("m1").get(server.tenant.store, "e1")
    assert secret is not None
    # The TOTP code for this key at the time of the server's clock.
    assert secret.totp.match("359755", server.clock.time()) is not None
    assert (await data(server, "identity/mfa/method/totp/m1"))["issuer"] == "Shop"
    rule = await data(server, "identity/mfa/login-enforcement/second")
    assert (rule["mfa_method_ids"], rule["identity_entity_ids"]) == (("m1",), ("e1",))


async def test_okta_duo_and_pingid_methods_are_migrated(server: Server) -> None:
    await adopt(
        server,
        {
            "sys/login-mfa/method/o": protobuf({1: "okta", 3: "o", 7: {1: "acme", 2: "t", 3: 1, 4: "okta.com"}}),
            "sys/login-mfa/method/d": protobuf({1: "duo", 3: "d", 5: "{{x}}", 8: {1: "i", 2: "s", 3: "duo.invalid"}}),
            "sys/login-mfa/method/p": protobuf({1: "pingid", 3: "p", 9: {1: "aw==", 2: 1, 3: "t", 4: "https://x"}}),
        },
    )
    assert (await data(server, "identity/mfa/method/okta/o"))["base_url"] == "okta.com"
    duo = await data(server, "identity/mfa/method/duo/d")
    assert (duo["api_hostname"], duo["username_format"]) == ("duo.invalid", "{{x}}")
    assert (await data(server, "identity/mfa/method/pingid/p"))["use_signature"]
