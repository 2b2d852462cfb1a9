"""Login enforcements, and validation of the objects that they reference."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied

PATH = "identity/mfa/login-enforcement/"
UNKNOWN_ID = "00000000-0000-0000-0000-000000000000"


async def test_an_enforcement_is_stored_and_updated_field_by_field(server):
    await server.enforce("e1", auth_method_accessors=[server.accessor, server.accessor])
    enforcement = (await server.call("read", PATH + "e1")).data
    assert enforcement == {
        "id": enforcement["id"], "name": "e1", "namespace_id": "root", "namespace_path": "",
        "mfa_method_ids": (server.method,), "auth_method_accessors": (server.accessor,), "auth_method_types": (),
        "identity_group_ids": (), "identity_entity_ids": (),
    }  # fmt: skip
    await server.enforce("e1", auth_method_types="userpass", identity_entity_ids=server.ann)
    changed = enforcement | {"auth_method_types": ("userpass",), "identity_entity_ids": (server.ann,)}
    assert (await server.call("read", PATH + "e1")).data == changed
    assert (await server.call("list", PATH[:-1])).data == {"keys": ["e1"], "key_info": {"e1": changed}}
    await server.call("delete", PATH + "e1")
    await server.call("delete", PATH + "e1")
    for op, path in (("read", PATH + "e1"), ("list", PATH[:-1])):
        with pytest.raises(NotFound):
            await server.call(op, path)


@pytest.mark.parametrize(("body", "problem"), [
    ({}, "missing method ids"),
    ({"mfa_method_ids": UNKNOWN_ID, "auth_method_types": "userpass"}, "one of the provided method ids doesn't exist"),
    ({"mfa_method_ids": "$method"}, "must be specified"),
    ({"mfa_method_ids": "$method", "auth_method_accessors": "x"}, "auth method accessors provided is invalid"),
    ({"mfa_method_ids": "$method", "auth_method_types": "approle"}, "auth method types provided is invalid"),
    ({"mfa_method_ids": "$method", "auth_method_types": "kv"}, "auth method types provided is invalid"),
    ({"mfa_method_ids": "$method", "identity_group_ids": UNKNOWN_ID}, "one of the provided group ids doesn't exist"),
    ({"mfa_method_ids": "$method", "identity_entity_ids": UNKNOWN_ID}, "one of the provided entity ids doesn't exist"),
])  # fmt: skip
async def test_an_enforcement_must_reference_existing_objects(server, body, problem):
    body = {name: value.replace("$method", server.method) for name, value in body.items()}
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", PATH + "e1", body)
    assert not server.tenant.mfa.enforcements


async def test_with_key_only_enforces_mfa_only_for_enrolled_users(server):
    await server.enforce(auth_method_types="userpass", with_key_only=True)
    assert (await server.call("read", PATH + "all")).data["with_key_only"] is True
    assert (await server.log_in()).auth["client_token"]
    app = await server.app()
    with pytest.raises(PermissionDenied):
        await server.validate(await server.begin(), "wrong")
    assert (await server.validate(await server.begin(), server.code(app))).auth["client_token"]
    ids = {"method_id": server.method, "entity_id": server.ann}
    await server.call("update", "identity/mfa/method/totp/admin-destroy", ids)
    assert (await server.log_in()).auth["client_token"]


async def test_deleted_targets_can_be_written_back(server):
    group = (await server.call("update", "identity/group", {"name": "team"})).data["id"]
    targets = {"identity_entity_ids": [server.ann], "identity_group_ids": [group]}
    await server.enforce(**targets)
    await server.call("delete", f"identity/group/id/{group}")
    await server.call("delete", f"identity/entity/id/{server.ann}")
    await server.enforce(**targets)
    with pytest.raises(InvalidRequest, match="doesn't exist"):
        await server.enforce("new", **targets)
