"""A body field can supply the optional last part of a path, and the request is then authorized for the full path."""

import asyncio
import json

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound, PermissionDenied

LOCK, UNLOCK = "sys/namespaces/api-lock/lock", "sys/namespaces/api-lock/unlock"
TOTP = "identity/mfa/method/totp"


async def test_the_namespace_in_the_body_is_locked_and_its_parent_is_not(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/namespaces/trial", namespace="team/")
    key = (await server.call("update", LOCK, {"path": "trial/"}, namespace="team/")).data["unlock_key"]
    await server.call("read", "sys/mounts", namespace="team/")
    with pytest.raises(CaveauError, match="locked"):
        await server.call("read", "sys/mounts", namespace="team/trial/")
    await server.call("update", UNLOCK, {"path": "team/trial", "unlock_key": key})
    await server.call("read", "sys/mounts", namespace="team/trial/")


async def test_an_mfa_method_is_updated_read_and_deleted_by_the_id_in_the_body(server):
    method = {"method_id": (await server.call("update", TOTP, {"issuer": "first"})).data["method_id"]}
    await server.call("update", TOTP, {"issuer": "second", **method})
    assert (await server.call("list", TOTP)).data["keys"] == [method["method_id"]]
    assert (await server.call("read", TOTP, method)).data["issuer"] == "second"
    await server.call("delete", TOTP, method)
    with pytest.raises(NotFound):
        await server.call("read", TOTP, method)


@pytest.mark.parametrize(
    ("op", "path", "field"),
    [
        ("update", LOCK, "path"),
        ("update", UNLOCK, "path"),
        ("update", "pki/sign-verbatim", "role"),
        ("update", "pki/issuer/default/sign-verbatim", "role"),
        *((op, TOTP, "method_id") for op in ("read", "update", "delete")),
    ],
)
async def test_policies_and_the_audit_log_see_the_full_path(server, tmp_path, op, path, field):
    log = tmp_path / "audit.log"
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    allowed = '["read", "update", "delete", "sudo"]'
    await server.policy(
        "p", f'path "*" {{ capabilities = {allowed} }}\npath "{path}/hidden" {{ capabilities = ["deny"] }}'
    )
    with pytest.raises(PermissionDenied):
        await server.call(op, path, {field: "hidden"}, await server.token(["p"]))
    entries = (await asyncio.to_thread(log.read_text)).splitlines()
    assert json.loads(entries[-1])["request"]["path"] == f"{path}/hidden"


@pytest.mark.parametrize(
    ("path", "body"),
    [
        (TOTP, {"method_id": "admin-destroy"}),
        ("pki/sign-verbatim", {"role": "a/b"}),
        *((LOCK, {"path": value}) for value in ("a/../b", "a//b", "a\n")),
    ],
)
async def test_a_value_that_is_not_valid_in_the_path_is_rejected(server, path, body):
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    with pytest.raises(InvalidRequest, match="last part of the request path"):
        await server.call("update", path, body)


async def test_an_invalid_value_is_not_reported_to_a_caller_without_a_token(server):
    await server.call("update", "sys/mounts/hidden", {"type": "pki"})
    with pytest.raises(PermissionDenied):
        await server.call("update", "hidden/sign-verbatim", {"role": "a b"}, "")
    with pytest.raises(InvalidRequest, match="invalid role"):
        await server.call("update", "hidden/sign-verbatim", {"role": "a b"})


async def test_an_empty_field_leaves_the_path_as_it_is(server):
    created = (await server.call("update", TOTP, {"issuer": "first", "method_id": ""})).data["method_id"]
    assert (await server.call("list", TOTP)).data["keys"] == [created]
