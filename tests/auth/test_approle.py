"""AppRole: roles, secret ids and logins with them."""

import asyncio
from dataclasses import replace

import pytest
from caveau.auth.approle.roles import Role
from caveau.common.errors import (
    InvalidCredentials,
    InvalidRequest,
    NotFound,
    PermissionDenied,
    UnsupportedOperation,
    UnsupportedPath,
)
from caveau.framework.accounts import IssuedInternal
from caveau.framework.listing import list_recursive
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.auth.adopted import renew
from caveau.tests.server.harness import Server

ROLE = "auth/approle/role/app"
LOGIN = "auth/approle/login"
HOUR = 3600


@pytest.fixture
async def server():
    server = await Server().start()
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", ROLE, {"token_policies": "p", "role_id": "the-app", "token_ttl": "1h"})
    return server


async def secret_id(server, role="app", **params):
    return (await server.call("update", f"auth/approle/role/{role}/secret-id", params)).data


async def login(server, secret, role_id="the-app", **request_fields):
    body = {"role_id": role_id} | ({"secret_id": secret} if secret else {})
    return (await server.call("update", LOGIN, body, token="", **request_fields)).auth


async def stored_keys(server):
    """Return all storage keys of the mount except the salt."""
    prefix = server.tenant.router.get("auth/approle/").prefix
    keys = await list_recursive(server.tenant.store, prefix, 0)
    return sorted(key.removeprefix(prefix) for key in keys if not key.endswith("/salt"))


async def sweep(server):
    await server.call("update", "auth/approle/tidy/secret-id")
    await server.tenant.router.get("auth/approle/").engine.sweeper.task


async def test_login_with_a_role_id_and_a_secret_id(server):
    issued = await secret_id(server, metadata='{"team": "blue", "role_name": "me"}')
    auth = await login(server, issued["secret_id"])
    assert auth["policies"] == ("default", "p")
    assert auth["metadata"] == {"team": "blue", "role_name": "app"}  # the caller cannot override role_name
    assert auth["lease_duration"] == HOUR
    assert (await server.lookup(auth["client_token"]))["display_name"] == "approle"


@pytest.mark.parametrize(("role_id", "secret"), [("the-app", "guess"), ("nobody", "guess"), ("nobody", "")])
async def test_the_error_does_not_reveal_which_id_is_wrong(server, role_id, secret):
    with pytest.raises(InvalidCredentials, match=r"^invalid role or secret ID$"):
        await login(server, secret, role_id)


async def test_a_secret_id_of_another_role_is_rejected(server):
    await server.call("update", "auth/approle/role/other", {"role_id": "other"})
    issued = await secret_id(server, "other")
    with pytest.raises(InvalidCredentials):
        await login(server, issued["secret_id"])


async def test_both_ids_are_required(server):
    with pytest.raises(InvalidRequest, match="missing role_id"):
        await login(server, "x", "")
    with pytest.raises(InvalidRequest, match="missing secret_id"):
        await login(server, "")


async def test_the_store_has_no_secret_id_in_it(server):
    issued = await secret_id(server, ttl="1h")
    keys = await stored_keys(server)
    assert not [key for key in keys if issued["secret_id"] in key]
    prefix = server.tenant.router.get("auth/approle/").prefix
    assert not [key for key in keys if issued["secret_id"].encode() in await server.tenant.store.get(prefix + key)]


@pytest.mark.parametrize("written", ["{}\n", "{}\r\n", " {} "])
async def test_whitespace_around_ids_is_ignored(server, written):
    issued = await secret_id(server, num_uses=1)
    auth = await login(server, written.format(issued["secret_id"]), written.format("the-app"))
    assert auth["entity_id"] == (await login(server, (await secret_id(server))["secret_id"]))["entity_id"]
    with pytest.raises(InvalidCredentials):  # its only use was consumed
        await login(server, issued["secret_id"])


async def test_ids_that_were_made_with_a_newline(server):
    await server.call("update", "auth/approle/role/lines", {"role_id": "lines\n"})
    await server.call("update", "auth/approle/role/lines/custom-secret-id", {"secret_id": "secret\n"})
    assert await login(server, "secret\n", "lines\n")
    assert await login(server, "secret", "lines\n")  # the agent reads the same file without its newline


async def test_a_secret_id_from_a_file_is_destroyed(server):
    saved = {"secret_id": (await secret_id(server))["secret_id"] + "\n"}
    assert (await server.call("update", "auth/approle/role/app/secret-id/lookup", saved)).data["secret_id_accessor"]
    await server.call("update", "auth/approle/role/app/secret-id/destroy", saved)
    with pytest.raises(InvalidCredentials):
        await login(server, saved["secret_id"])


async def test_white_space_does_not_get_around_the_lockout(server):
    for spaces in range(5):
        with pytest.raises(InvalidCredentials):
            await login(server, "guess", "the-app" + " " * spaces)
    with pytest.raises(PermissionDenied):
        await login(server, (await secret_id(server))["secret_id"])


async def test_uses_are_counted(server):
    issued = await secret_id(server, num_uses=2)
    secret = {"secret_id": issued["secret_id"]}
    assert await login(server, issued["secret_id"])
    assert (await server.call("update", ROLE + "/secret-id/lookup", secret)).data["secret_id_num_uses"] == 1
    assert await login(server, issued["secret_id"])
    with pytest.raises(InvalidCredentials):
        await login(server, issued["secret_id"])
    assert (await server.call("update", ROLE + "/secret-id/lookup", secret)).data is None
    with pytest.raises(NotFound):
        await server.call("list", ROLE + "/secret-id")


async def test_concurrent_logins_do_not_exceed_num_uses(server):
    issued = await secret_id(server, num_uses=3)
    results = await asyncio.gather(*(login(server, issued["secret_id"]) for _ in range(7)), return_exceptions=True)
    assert sum(isinstance(result, dict) for result in results) == 3
    assert {type(result) for result in results} == {dict, InvalidCredentials}


async def test_a_failed_login_consumes_no_use(server, caplog):
    issued = await secret_id(server, num_uses=1, cidr_list="10.0.0.0/8")
    messages = set()
    for secret in (issued["secret_id"], "guess"):  # the error must not reveal whether the secret ID is valid
        with pytest.raises(InvalidCredentials) as caught:
            await login(server, secret)
        messages.add(str(caught.value))
    assert len(messages) == 1
    assert "the secret ID does not allow logins from 127.0.0.1" in caplog.text
    assert await login(server, issued["secret_id"], remote_address="10.0.0.7")


async def test_a_machine_that_has_moved_does_not_lock_out_the_others(server):
    moved, other = await secret_id(server, cidr_list="10.0.0.0/8"), await secret_id(server)
    for _ in range(10):
        with pytest.raises(InvalidCredentials):
            await login(server, moved["secret_id"])
    assert await login(server, other["secret_id"])


@pytest.mark.advisory("GHSA-7m59-mp95-w6ph")
async def test_a_secret_id_expires(server):
    issued = await secret_id(server, ttl="1h")
    assert issued["secret_id_ttl"] == HOUR
    server.clock.advance(HOUR - 1)
    assert await login(server, issued["secret_id"])
    server.clock.advance(1)
    with pytest.raises(InvalidCredentials):
        await login(server, issued["secret_id"])
    before = await stored_keys(server)
    await sweep(server)
    assert set(before) - set(await stored_keys(server)) == {key for key in before if key.split("/")[0] in
                                                       ("secret", "accessor", "end")}  # fmt: skip


async def test_expired_secret_ids_are_swept_automatically(server):
    await secret_id(server, ttl="1h")
    issued = await secret_id(server)
    server.clock.advance(2 * HOUR)
    await login(server, issued["secret_id"])
    await server.tenant.router.get("auth/approle/").engine.sweeper.task
    assert (await server.call("list", ROLE + "/secret-id")).data == {"keys": [issued["secret_id_accessor"]]}


async def test_a_sweep_deletes_many_secret_ids(server):
    for _ in range(450):
        await secret_id(server, ttl=60)
    server.clock.advance(60)
    await sweep(server)
    assert [key for key in await stored_keys(server) if not key.startswith("role")] == []


async def test_deleting_a_role_deletes_its_secret_ids(server):
    issued = await secret_id(server, ttl="1h")
    await server.call("delete", ROLE)
    await server.call("update", ROLE, {"role_id": "the-app"})  # a recreated role has none of the old secret IDs
    with pytest.raises(InvalidCredentials):
        await login(server, issued["secret_id"])
    await sweep(server)
    assert [key.partition("/")[0] for key in await stored_keys(server)] == ["role-id", "role"]


@pytest.mark.parametrize(
    ("role", "params", "expected"),
    [
        ({}, {}, (0, 0)),
        ({"secret_id_num_uses": 5, "secret_id_ttl": 100}, {}, (5, 100)),
        ({"secret_id_num_uses": 5, "secret_id_ttl": 100}, {"num_uses": 2, "ttl": 50}, (2, 50)),
        ({}, {"num_uses": 7, "ttl": 70}, (7, 70)),
        ({}, {"ttl": "9000h"}, (0, 768 * HOUR)),  # the mount's maximum
        ({"secret_id_num_uses": 5}, {"num_uses": 6}, "num_uses cannot be higher"),
        ({"secret_id_num_uses": 5}, {"num_uses": 0}, "num_uses cannot be higher"),
        ({"secret_id_ttl": 100}, {"ttl": 101}, "ttl cannot be longer"),
        ({"secret_id_ttl": 100}, {"ttl": 0}, "ttl cannot be longer"),
        ({}, {"num_uses": -1}, "cannot be negative"),
        ({}, {"cidr_list": "x"}, "error parsing address"),
        ({}, {"token_bound_cidrs": "x"}, "error parsing address"),
        ({"secret_id_bound_cidrs": "10.0.0.0/8"}, {"cidr_list": "10.1.0.0/16"}, (0, 0)),
        ({"secret_id_bound_cidrs": "10.0.0.0/8"}, {"cidr_list": "11.0.0.0/8"}, "subset relationship"),
        ({"secret_id_bound_cidrs": "10.0.0.0/8"}, {"cidr_list": "::1/128"}, "subset relationship"),
        ({"token_bound_cidrs": "10.0.0.0/8"}, {"token_bound_cidrs": "10.1.0.0/16"}, (0, 0)),
        ({"token_bound_cidrs": "10.0.0.0/8"}, {"token_bound_cidrs": "10.1.0.0/16,::1"}, "subset relationship"),
        ({"bind_secret_id": False, "token_bound_cidrs": "::1"}, {}, "bind_secret_id is not set"),
    ],
)
async def test_bounds_of_a_secret_id(server, role, params, expected):
    await server.call("update", ROLE, role)
    if isinstance(expected, str):
        with pytest.raises(InvalidRequest, match=expected):
            await secret_id(server, **params)
    else:
        issued = await secret_id(server, **params)
        assert (issued["secret_id_num_uses"], issued["secret_id_ttl"]) == expected


async def test_custom_secret_ids(server):
    path = ROLE + "/custom-secret-id"
    await server.call("update", path, {"secret_id": "of my own"})
    assert await login(server, "of my own")
    for value, message in (("of my own", "already registered"), ("", "missing"), ("x" * 4097, "longer than 4096")):
        with pytest.raises(InvalidRequest, match=message):
            await server.call("update", path, {"secret_id": value})


async def test_accessors(server):
    issued = [await secret_id(server) for _ in range(3)]
    accessors = sorted(m["secret_id_accessor"] for m in issued)
    assert (await server.call("list", ROLE + "/secret-id")).data == {"keys": accessors}
    assert (await server.call("list", ROLE + "/secret-id", {"after": accessors[0], "limit": 1})).data == {
        "keys": accessors[1:2]
    }
    one = {"secret_id_accessor": issued[0]["secret_id_accessor"]}
    by_accessor = (await server.call("update", ROLE + "/secret-id-accessor/lookup", one)).data
    assert by_accessor == (await server.call("update", ROLE + "/secret-id/lookup", issued[0])).data
    await server.call("update", ROLE + "/secret-id-accessor/destroy", one)
    with pytest.raises(InvalidCredentials):
        await login(server, issued[0]["secret_id"])
    assert (await server.call("update", ROLE + "/secret-id-accessor/lookup", one)).status == 404
    with pytest.raises(NotFound, match="failed to find accessor"):
        await server.call("update", ROLE + "/secret-id-accessor/destroy", one)
    await server.call("delete", ROLE + "/secret-id/destroy", {"secret_id": issued[1]["secret_id"]})
    assert (await server.call("list", ROLE + "/secret-id")).data == {"keys": [issued[2]["secret_id_accessor"]]}


async def test_a_wrapped_secret_id_reports_its_accessor(server):
    response = await server.call("update", ROLE + "/secret-id", wrap_ttl=60.0)
    assert response.wrap_info is not None
    inner = (await server.call("update", "sys/wrapping/unwrap", token=response.wrap_info.token)).data["data"]
    assert inner["secret_id_accessor"] == response.wrap_info.wrapped_accessor
    assert await login(server, inner["secret_id"])


async def test_a_role_without_bind_secret_id_needs_bound_cidrs(server):
    with pytest.raises(InvalidRequest, match="at least one constraint"):
        await server.call("update", ROLE, {"bind_secret_id": False})
    await server.call("update", ROLE, {"bind_secret_id": False, "secret_id_bound_cidrs": "10.0.0.0/8"})
    with pytest.raises(InvalidRequest, match="unauthorized by CIDR restrictions on the role"):
        await login(server, "")
    assert await login(server, "", remote_address="10.0.0.1")
    with pytest.raises(InvalidRequest, match="at least one constraint"):
        await server.call("delete", ROLE + "/secret-id-bound-cidrs")


async def test_a_secret_id_can_narrow_token_bound_cidrs(server):
    await server.call("update", ROLE, {"token_bound_cidrs": "10.0.0.0/8"})
    token = (await login(server, (await secret_id(server))["secret_id"]))["client_token"]
    assert (await server.lookup(token))["bound_cidrs"] == ["10.0.0.0/8"]
    narrow = await secret_id(server, token_bound_cidrs="10.1.0.0/16")
    token = (await login(server, narrow["secret_id"]))["client_token"]
    assert (await server.lookup(token))["bound_cidrs"] == ["10.1.0.0/16"]


async def test_secret_id_cidrs_are_limited_by_the_current_role(server):
    wide = (await secret_id(server, token_bound_cidrs="10.0.0.0/8,192.168.0.0/16"))["secret_id"]
    for limits, addresses in (
        ({"token_bound_cidrs": "10.1.0.0/16,::/0"}, ["10.1.0.0/16"]),
        ({"token_bound_cidrs": "", "token_strictly_bind_ip": True}, ["10.2.3.4"]),
    ):
        await server.call("update", ROLE, limits)
        token = (await login(server, wide, remote_address="10.2.3.4"))["client_token"]
        assert (await server.lookup(token))["bound_cidrs"] == addresses
    with pytest.raises(InvalidRequest, match="outside the addresses that the role allows"):
        await login(server, wide, remote_address="11.0.0.1")


async def test_the_metadata_of_a_login_is_that_of_the_alias(server):
    """Templated policies depend on this."""
    auth = await login(server, (await secret_id(server, metadata={"team": "a"}))["secret_id"])
    [alias] = (await server.call("read", f"identity/entity/id/{auth['entity_id']}")).data["aliases"]
    assert alias["metadata"] == auth["metadata"] == {"team": "a", "role_name": "app"}


async def test_role_ids_are_unique(server):
    with pytest.raises(InvalidRequest, match="already in use"):
        await server.call("update", "auth/approle/role/other", {"role_id": "the-app"})
    await server.call("update", "auth/approle/role/Other", {})
    with pytest.raises(InvalidRequest, match="already in use"):
        await server.call("update", "auth/approle/role/other/role-id", {"role_id": "the-app"})
    issued = await secret_id(server)
    await server.call("update", ROLE + "/role-id", {"role_id": "fresh"})
    with pytest.raises(InvalidCredentials):
        await login(server, issued["secret_id"])
    assert await login(server, issued["secret_id"], "fresh")
    await server.call("update", "auth/approle/role/other/role-id", {"role_id": "the-app"})  # it is free again
    for wrong in ("", "x" * 4097):
        with pytest.raises(InvalidRequest, match="role_id is"):
            await server.call("update", ROLE, {"role_id": wrong})


SETTINGS = {
    "policies": ("token_policies", "a,b", ("a", "b")),
    "period": ("token_period", "2h", 7200),
    "token-ttl": ("token_ttl", "2h", 7200),
    "token-max-ttl": ("token_max_ttl", 9000, 9000),
    "token-num-uses": ("token_num_uses", 3, 3),
    "token-bound-cidrs": ("token_bound_cidrs", "10.0.0.0/8", ["10.0.0.0/8"]),
    "bind-secret-id": ("bind_secret_id", True, True),
    "secret-id-num-uses": ("secret_id_num_uses", 4, 4),
    "secret-id-ttl": ("secret_id_ttl", "1m", 60),
    "secret-id-bound-cidrs": ("secret_id_bound_cidrs", "10.0.0.0/8", ("10.0.0.0/8",)),
}


@pytest.mark.parametrize("path", SETTINGS)
async def test_single_settings(server, path):
    name, value, expected = SETTINGS[path]
    await server.call("update", "auth/approle/role/new", {})
    default = (await server.call("read", "auth/approle/role/new")).data[name]
    await server.call("update", f"{ROLE}/{path}", {name: value})
    assert (await server.call("read", f"{ROLE}/{path}")).data == {name: expected}
    assert (await server.call("read", ROLE)).data[name] == expected
    await server.call("delete", f"{ROLE}/{path}")
    assert (await server.call("read", ROLE)).data[name] == default
    await server.call("delete", f"auth/approle/role/nobody/{path}")
    with pytest.raises(NotFound):
        await server.call("read", f"auth/approle/role/nobody/{path}")
    with pytest.raises(UnsupportedPath):
        await server.call("update", f"auth/approle/role/nobody/{path}", {name: value})
    if "cidrs" not in path:
        with pytest.raises(InvalidRequest, match="missing "):
            await server.call("update", f"{ROLE}/{path}", {})


async def test_old_names_of_settings(server):
    await server.call("update", ROLE + "/policies", {"policies": "B,a"})
    assert (await server.call("read", ROLE + "/policies")).data == {
        "policies": ("a", "b"),
        "token_policies": ("a", "b"),
    }
    await server.call("update", ROLE + "/bound-cidr-list", {"bound_cidr_list": "10.0.0.0/8"})
    assert (await server.call("read", ROLE)).data["secret_id_bound_cidrs"] == ("10.0.0.0/8",)
    assert (await server.call("read", ROLE + "/bound-cidr-list")).warnings


async def test_local_secret_ids_is_fixed(server):
    assert (await server.call("read", ROLE + "/local-secret-ids")).data == {"local_secret_ids": False}
    with pytest.raises(InvalidRequest, match="only be modified during role creation"):
        await server.call("update", ROLE, {"local_secret_ids": True})
    with pytest.raises(UnsupportedOperation):
        await server.call("update", ROLE + "/local-secret-ids", {"local_secret_ids": True})


async def test_an_update_keeps_omitted_fields(server):
    before = (await server.call("read", ROLE)).data
    await server.call("update", "auth/approle/role/APP", {"secret_id_ttl": 60})
    assert (await server.call("read", ROLE)).data == before | {"secret_id_ttl": 60}
    assert (await server.call("read", ROLE + "/role-id")).data == {"role_id": "the-app"}
    assert (await server.call("list", "auth/approle/role")).data == {"keys": ["app"]}


async def test_batch_tokens(server):
    response = await server.call("update", ROLE, {"token_type": "default-batch"})
    assert response.warnings == ["default-batch has no useful meaning; adjusting to batch"]
    auth = await login(server, (await secret_id(server))["secret_id"])
    assert auth["client_token"].startswith("hvb.")
    assert (await server.call("read", "auth/token/lookup-self", token=auth["client_token"])).data["ttl"] == HOUR


async def test_renewal_follows_the_role(server):
    token = (await login(server, (await secret_id(server))["secret_id"]))["client_token"]
    await server.call("update", ROLE, {"token_ttl": "2h", "token_policies": "another"})
    renewed = (await server.call("update", "auth/token/renew-self", token=token)).auth
    assert (renewed["lease_duration"], renewed["policies"]) == (2 * HOUR, ("default", "p"))
    await server.policy("p", f'path "{ROLE}" {{ capabilities = ["delete"] }}')
    await server.call("delete", ROLE, token=token)  # Any other token of the role is revoked.
    with pytest.raises(InvalidRequest, match="deleted"):
        await server.call("update", "auth/token/renew-self", token=token)


async def test_roles_and_secret_ids_survive_a_seal(server):
    issued = await secret_id(server)
    await server.seal()
    await server.unseal()
    assert await login(server, issued["secret_id"])


async def test_a_reassigned_role_id_logs_in_to_its_current_role(server):
    app_secret = (await secret_id(server))["secret_id"]
    assert (await login(server, app_secret))["metadata"] == {"role_name": "app"}
    await server.call("update", ROLE + "/role-id", {"role_id": "fresh"})
    with pytest.raises(InvalidCredentials):
        await login(server, app_secret)
    await server.call("update", "auth/approle/role/other", {"token_policies": "q", "role_id": "the-app"})
    other_secret = (await secret_id(server, "other"))["secret_id"]
    assert (await login(server, other_secret))["metadata"] == {"role_name": "other"}
    with pytest.raises(InvalidCredentials):
        await login(server, app_secret)
    assert (await login(server, app_secret, "fresh"))["metadata"] == {"role_name": "app"}
    await server.call("delete", "auth/approle/role/other")
    with pytest.raises(InvalidCredentials):
        await login(server, other_secret)


@pytest.mark.parametrize(
    ("op", "path", "body"),
    [
        ("list", "secret-id", {}),
        ("update", "secret-id", {}),
        ("update", "custom-secret-id", {"secret_id": "x"}),
        ("read", "role-id", {}),
        *(
            (op, f"{kind}/{path}", {kind.replace("-", "_"): "x"})
            for kind in ("secret-id", "secret-id-accessor")
            for op, path in (("update", "lookup"), ("update", "destroy"), ("delete", "destroy"))
        ),
    ],
)
async def test_paths_of_a_deleted_role_return_404(server, op, path, body):
    """On a 404, Terraform removes the secret ID from its state. It aborts on any other error."""
    await server.call("delete", ROLE)
    with pytest.raises(NotFound):
        await server.call(op, f"{ROLE}/{path}", body)


async def test_a_token_without_a_uid_belongs_to_the_role_if_it_is_younger(server):
    mount = server.tenant.router.get("auth/approle/")
    storage, now = PrefixView(server.tenant.store, mount.prefix), server.clock.time()
    accounts = [mount.engine.login_account(IssuedInternal({"role_name": "app"}, time)) for time in (now - 60, now + 1)]
    assert [await mount.engine.has_account(storage, account) for account in accounts] == [False, True]


async def test_an_older_token_is_renewed_by_its_own_role_but_not_by_a_recreated_one(server):
    mount = server.tenant.router.get("auth/approle/")
    key, store = f"{mount.prefix}role/app", server.tenant.store
    await store.change({key: replace(Role.load(await store.get(key)), uid="0" * 32).dump()})
    await server.call("update", ROLE, {"token_ttl": "2h"})
    assert (await renew(server, "approle", {"role_name": "app"}, {"role_name": "app"})).ttl == 2 * HOUR
    await server.call("delete", ROLE)
    await server.call("update", ROLE, {"role_id": "the-app"})
    with pytest.raises(InvalidRequest, match="has been deleted"):
        await renew(server, "approle", {"role_name": "app"}, {"role_name": "app"})
