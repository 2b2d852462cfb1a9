"""Names that other people have chosen stay names, in an export and in pruning."""

import asyncio

import pytest
from caveau.server.apply.entry import ConfigFilesError
from caveau.server.apply.exporter import Exporter, write_files
from caveau.server.apply.internal_api import InternalApi
from caveau.tests.server.harness import Server

from .applying import ApplyHarness

NAMES = ["/eve", "x/", ".", "../../../sys/mounts/kv-v2", "a\nb", "x.id} ${kv-v2/db.password} ${y", '"eve"', "eve/a"]


def api_of(server):
    return InternalApi(server.core.handle, server.root)


async def export(server, folder):
    """Export the server, check that this describes it exactly, and return the warnings."""
    exporter = Exporter(api_of(server))
    await asyncio.to_thread(write_files, folder, (await exporter.files()).items(), 0o600)
    assert await ApplyHarness(server, folder).plan() == []
    return exporter.warnings


async def entities(server):
    api = api_of(server)
    ids = await api.list("identity/entity/id")
    return {info["name"]: await api.read(f"identity/entity/id/{id}") for id, info in ids.items()}


async def test_entities_keep_their_names_grants_and_references(tmp_path):
    old, new = await Server().start(("kv-v2",)), await Server().start()
    api = api_of(old)
    ids = [(await api.write("identity/entity", {"name": name}))["id"] for name in NAMES]
    for number, id in enumerate(ids):
        await api.write(f"sys/grants/entity/id/{id}", {"grants": {f"kv-v2/{number}": "reader"}})
    await api.write("identity/entity", {"name": "eve", "metadata": {str(n): f"$${id}" for n, id in enumerate(ids)}})
    assert await export(old, tmp_path) == []
    await ApplyHarness(new, tmp_path).apply()
    copied = await entities(new)
    assert copied.keys() == {"eve", *NAMES}
    for number, name in enumerate(NAMES):
        id = copied[name]["id"]
        assert copied["eve"]["metadata"][str(number)] == f"$${id}"
        assert await api_of(new).read(f"sys/grants/entity/id/{id}") == {"grants": {f"kv-v2/{number}": "reader"}}


async def test_entities_with_any_name_are_pruned(home):
    for name in NAMES:
        await api_of(home.server).write("identity/entity", {"name": name})
    await home.file("a.yaml", "owns: [identity/entity]\nidentity/entity/name/eve: {}").apply()
    assert (await entities(home.server)).keys() == {"eve"}


async def test_an_id_that_no_reference_can_replace_causes_a_warning(tmp_path):
    server = await Server().start(("kv-v2",))
    api = api_of(server)
    ann, ben = [(await api.write("identity/entity", {"name": name}))["id"] for name in ("ann", "ben")]
    await api.write("identity/entity/name/ann", {"metadata": {"partner": ben}})
    await api.write("identity/entity/name/ben", {"metadata": {"partner": ann}})
    await api.write("sys/grants/entity/name/ann", {"grants": {f"kv-v2/{ann}/": "reader"}})
    await api.write("sys/mounts/pki", {"type": "pki"})
    issuer = (await api.write("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"}))["issuer_id"]
    await api.write("sys/policies/acl/desk", {"policy": f'path "pki/issuer/{issuer}" {{ capabilities = ["deny"] }}'})
    warnings = await export(server, tmp_path)
    assert sorted(warning.partition(" contains")[0] for warning in warnings) == [
        "The metadata of 'identity/entity/name/ann'",
        "The metadata of 'identity/entity/name/ben'",
        f"The path 'kv-v2/{ann}/'",
        "The policy of 'sys/policies/acl/desk'",
    ]


async def test_the_alias_of_a_former_role_id_is_left_out(home, tmp_path):
    api = api_of(home.server)
    await api.write("sys/auth/approle", {"type": "approle"})
    accessor = (await api.read("sys/auth/approle"))["accessor"]
    await api.write("identity/entity-alias", {"name": "former-role-id", "mount_accessor": accessor})
    (name,) = await entities(home.server)
    await api.write(f"identity/entity/name/{name}", {"disabled": True})
    (warning,) = await export(home.server, tmp_path)
    assert name in warning
    assert "former-role-id" not in warning + await asyncio.to_thread((tmp_path / "identity.yaml").read_text)


async def test_a_policy_with_cas_required_is_created_and_updated(home, tmp_path):
    old = await Server().start()
    for cas, path in ((-1, "a"), (1, "b")):
        policy = f'path "{path}" {{ capabilities = ["deny"] }}'
        await api_of(old).write("sys/policies/acl/strict", {"policy": policy, "cas_required": True, "cas": cas})
        await export(old, tmp_path)
        await home.apply()
        copied = await home.read("sys/policies/acl/strict")
        assert (copied["policy"], copied["cas_required"]) == (policy, True)


@pytest.mark.parametrize(
    "text",
    [
        "owns: [sys/policies/acl]\nsys/policy/a: {policy: 'path \"a\" {}'}",
        "owns: [sys/policy]\nsys/policies/acl/a: {policy: 'path \"a\" {}'}",
        "owns: [kv]\nsys/mounts/kv: {type: kv-v2}\nkv/data/a: {data: {b: c}}",
    ],
)
async def test_an_object_that_is_declared_at_its_other_path_is_not_pruned(home, text):
    await home.file("a.yaml", text.partition("\n")[2]).apply()
    assert await home.file("a.yaml", text).plan() == []


async def test_an_entity_that_is_declared_by_id_is_not_pruned(home):
    id = (await api_of(home.server).write("identity/entity", {"name": "ann"}))["id"]
    assert await home.file("a.yaml", f"owns: [identity/entity]\nidentity/entity/id/{id}: {{}}").plan() == []


def aliases(entity, *mounts):
    lines = ["owns: [identity/entity-alias]", f"identity/entity/name/{entity}: {{}}", "identity/entity-alias:"]
    for mount in mounts:
        owner, accessor = f"${{identity/entity/name/{entity}.id}}", f"${{sys/auth/{mount}.accessor}}"
        lines.append(f'  - {{name: ann, canonical_id: "{owner}", mount_accessor: "{accessor}"}}')
    return "\n".join([*lines, "sys/auth/one: {type: userpass}", "sys/auth/two: {type: userpass}"])


async def test_an_alias_is_pruned_although_another_mount_has_its_name(home):
    await home.file("a.yaml", aliases("ann", "one", "two")).apply()
    await home.file("a.yaml", aliases("renamed", "one")).apply()
    found = await entities(home.server)
    assert [alias["mount_path"] for alias in found["renamed"]["aliases"]] == ["auth/one/"]
    assert found["ann"]["aliases"] == []


async def test_an_invalid_quoted_path_is_explained(home):
    with pytest.raises(ConfigFilesError, match="is not a valid JSON string"):
        await home.file("a.yaml", """'"identity/entity/name/\\q"': {}""").plan()


async def test_an_alias_whose_name_resembles_an_id_path_is_referred_to_by_name(home, tmp_path):
    api = api_of(home.server)
    await api.write("sys/auth/userpass", {"type": "userpass"})
    accessor = (await api.read("sys/auth/userpass"))["accessor"]
    id = (await api.write("identity/entity-alias", {"name": "id/x", "mount_accessor": accessor}))["id"]
    rule = f'path "identity/entity-alias/id/{id}" {{ capabilities = ["deny"] }}'
    await api.write("sys/policies/acl/desk", {"policy": rule})
    assert await export(home.server, tmp_path) == []


@pytest.mark.parametrize(
    ("path", "field"),
    [("ldap/groups/a", "policies"), ("ldap/users/a", "groups"), ("okta/users/a", "groups"),
     ("github/map/teams/a", "value")],
)  # fmt: skip
async def test_a_second_export_removes_the_last_policy_of_a_mapping(home, tmp_path, path, field):
    old, kind = await Server().start(), path.partition("/")[0]
    await api_of(old).write(f"sys/auth/{kind}", {"type": kind})
    for value in ("admins", ""):
        await api_of(old).write(f"auth/{path}", {field: value})
        await export(old, tmp_path)
        await home.apply()
        assert bool((await home.read(f"auth/{path}"))[field]) == bool(value)
