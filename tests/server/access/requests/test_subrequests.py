"""Subrequests act for their caller, with no more permissions than a direct request."""

import contextlib
from dataclasses import replace

import pytest
from caveau.common.errors import PermissionDenied, Sealed
from caveau.framework import Response
from caveau.server.access.requests.privileged import transactional
from caveau.server.access.requests.request import CoreRequest, LogicalRequest, Outcome, ParentRequest
from caveau.server.access.requests.subrequests import (
    Subrequests,
    constant_handler,
    is_allowed_in_namespace,
)

RULES = """
path "sys/internal/ui/resultant-acl" { capabilities = ["read"] }
path "kv-v1/open/*" { capabilities = ["read", "update"] }
path "kv-v1/bound" { capabilities = ["read"] required_parameters = ["n"] }
path "sys/config/cors" { capabilities = ["read"] }
path "team/child/kv-v1/*" { capabilities = ["read"] }
path "team/kv-v1/*" { capabilities = ["read"] required_parameters = ["n"] }
path "sys/policies/acl/*" { capabilities = ["read"] }
path "sys/policies/acl/Admin" { capabilities = ["deny"] }
path "kv-v1/held" {
  capabilities = ["read"]
  control_group = { factor "two" { identity { group_names = ["g"] } } }
}
path "kv-v1/sudo" { SUDO }
path "sys/audit" { SUDO }
""".replace(
    "SUDO",
    """capabilities = ["read", "sudo"]
    control_group = { factor "two" { controlled_capabilities = ["sudo"] identity { group_names = ["g"] } } }""",
)


@pytest.fixture
async def parent(server):
    """A request of a token with ``RULES``."""
    await server.policy("p", RULES)
    tenant, text = server.tenant, await server.token(["p"])
    token = await tenant.tokens.lookup(tenant.store, text)
    request = LogicalRequest("id", "read", "kv-v1/a", text, {"n": 1})
    acl = await tenant.acl(token)
    return CoreRequest(
        "read",
        "a",
        None,
        logical_request=request,
        _routing=tenant.routing,
        _handle_subrequest=tenant.hooks.handle_subrequest,
        _root=tenant.store,
        token=token,
        acl=acl,
    )


@pytest.mark.parametrize(
    ("path", "data", "allowed"),
    [
        ("kv-v1/open/a", {}, True),
        ("kv-v1/closed", {}, False),
        ("kv-v1/bound", {}, False),
        ("kv-v1/bound", {"n": 1}, True),
        ("kv-v1/open/../closed", {}, False),
        ("missing/a", {}, False),
        ("sys/config/cors", {}, False),  # Requires sudo.
        ("sys/policies/acl/other", {}, True),
        ("sys/policies/acl/ADMIN", {}, False),
    ],
)
async def test_may_follows_the_policies_for_the_canonical_path(parent, path, data, allowed):
    assert Subrequests(parent).may("read", path, data) is allowed


@pytest.mark.parametrize(("path", "allowed"), [("kv-v1/held", False), ("sys/audit", False), ("kv-v1/sudo", True)])
async def test_may_does_not_allow_what_a_control_group_must_approve(parent, path, allowed):
    assert parent.permissions.allow("read", path).allowed
    assert Subrequests(parent).may("read", path) is allowed
    assert (Subrequests(parent).decision("read", path) is not None) is allowed


async def test_an_invalid_name_can_be_accessed_only_as_a_stored_name(parent):
    assert [Subrequests(parent).may(op, "kv-v1/open/./a") for op in ("read", "update")] == [True, False]
    assert Subrequests(parent, "kv-v1/", stored_names=True).may("read", "open/../a")
    assert not Subrequests(parent, "missing/", stored_names=True).may("read", "a")


async def test_the_same_request_in_a_child_namespace_needs_a_rule_for_that(server, parent):
    assert [is_allowed_in_namespace(parent, namespace) for namespace in ("", "team/", "other/")] == [True, True, False]
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/mounts/kv-v1", {"type": "kv"}, namespace="team/")
    team, _ = await server.tenant.namespaces.select(replace(parent.logical_request, namespace="team/"))
    parent._routing = team.routing
    assert Subrequests(parent).may("read", "kv-v1/a", {"n": 1})
    assert [is_allowed_in_namespace(parent, namespace) for namespace in ("team/", "team/child/", "team/team/")] == [
        True,
        True,
        False,
    ]


async def test_a_subrequest_has_the_identity_and_the_transaction_of_its_parent(server, parent, monkeypatch):
    received = []

    async def handle(request):
        received.append(request)
        return Response(data={"n": len(received)})

    monkeypatch.setattr(server.core.pipeline, "handle", handle)
    caller = {
        "headers": {"a": "b"},
        "remote_address": "::1",
        "peer_certificates": (b"c",),
        "peer": 1,
        "namespace": "n/",
    }
    parent.logical_request, parent.after_commit = replace(parent.logical_request, wrap_ttl=5.0, **caller), []
    caller["token"], handler = parent.logical_request.token, constant_handler({"a": 1})
    assert (await Subrequests(parent).send("read", "a")).data == {"n": 1}
    parent.logical_request.outcome.exempts_subrequests = True
    await Subrequests(parent, "kv/", stored_names=True).send("update", "b", {"x": 1}, handler, large=True)
    assert received == [
        LogicalRequest("id-1", "read", "a", parent=ParentRequest(parent._root, [], None, False), **caller),
        LogicalRequest(
            "id-2",
            "update",
            "kv/b",
            data={"x": 1},
            large=True,
            parent=ParentRequest(parent._root, [], handler, True, exempts_subrequests=True),
            **caller,
        ),
    ]
    assert parent.logical_request.outcome == Outcome(exempts_subrequests=True, subrequest_count=2)
    assert await handler(None, None) == {"a": 1}


@pytest.mark.parametrize(
    ("op", "path", "needed"),
    [
        ("read", "kv-v1/a", "read"),
        ("update", "kv-v1/a", "create"),
        ("update", "x/a", "update"),
        ("update", "kv-v2/config", "update"),
    ],
)
async def test_a_denied_subrequest_names_the_missing_capability(parent, op, path, needed):
    with pytest.raises(PermissionDenied, match=f"this request requires the capability {needed} for {path}$") as denial:
        await Subrequests(parent).send(op, path)
    assert path in denial.value.hint


async def test_a_token_with_limited_uses_and_a_sealed_server_make_no_subrequests(server, parent):
    await server.seal()
    with pytest.raises(Sealed):
        await Subrequests(parent).send("read", "kv-v1/open/a")
    parent.token = parent.token._replace(num_uses=5)
    with pytest.raises(PermissionDenied) as denial:
        await Subrequests(parent).send("read", "kv-v1/open/a")
    assert "limited number of uses" in denial.value.hint


@pytest.mark.parametrize("commits", [True, False])
async def test_a_transactional_subrequest_to_sys_is_committed_with_its_parent(server, parent, commits):
    await server.policy("p", 'path "sys/policies/acl/new" { capabilities = ["update"] }')

    async def write(txn):
        subrequests = Subrequests(replace(parent, _root=txn, after_commit=[]))
        await subrequests.send("update", "sys/policies/acl/new", {"policy": "# text"}, transactional)
        if not commits:
            raise PermissionDenied

    with contextlib.suppress(PermissionDenied):
        await server.tenant.store.run(write)
    assert ("new" in (await server.call("list", "sys/policies/acl")).data["keys"]) is commits


@pytest.mark.parametrize(("path", "allowed"), [("open/a", True), ("closed", False), ("bound", False), ("held", False)])
async def test_the_policies_decide_for_a_disabled_mount_as_if_it_were_enabled(server, parent, path, allowed):
    (mount,) = [mount for mount in server.tenant.router if mount.entry.point == "kv-v1/"]
    await server.call("delete", "sys/mounts/kv-v1")
    assert not Subrequests(parent).may("read", f"kv-v1/{path}")
    assert Subrequests(parent).may_if_enabled(mount, "read", f"kv-v1/{path}") is allowed
