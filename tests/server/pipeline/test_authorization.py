"""Authentication and authorization of a request, and what is passed to the audit log."""

from types import SimpleNamespace

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied, UnsupportedPath
from caveau.framework import Params, Response
from caveau.framework.params import PageParams
from caveau.server.access.approvals.control_group import NeedsApproval
from caveau.server.access.requests.request import CoreRequest, LogicalRequest, Outcome
from caveau.server.mounts.layout import visited_namespaces_prefix
from caveau.server.mounts.path_names import PathName
from caveau.server.pipeline import authorization

RULES = """
path "sys/internal/ui/resultant-acl" { capabilities = ["read"] }
path "a/*" { capabilities = ["read", "list"] pagination_limit = 2 }
path "a/Ann" { capabilities = ["deny"] }
path "new/Ann" { capabilities = ["create"] }
path "bound" { capabilities = ["read"] required_parameters = ["n"] min_wrapping_ttl = 5 }
path "held" {
  capabilities = ["read", "sudo"]
  control_group = {
    ttl = 60
    factor "two" { controlled_capabilities = ["sudo"] identity { group_names = ["g"] } }
  }
}
"""
NAME = (PathName(1, 0, str.lower),)


class FakeAudit:
    decision = request = None

    def set_routing(self, request, decision):
        self.request, self.decision = request, decision


def route(**flags):
    return SimpleNamespace(**{"sudo": False, "any_token": False, "exists": None, "params": Params} | flags)


@pytest.fixture
async def request_for(server):
    """A factory for requests by a token with ``RULES``, with the policies already loaded."""
    await server.policy("p", RULES)
    tenant = server.tenant
    token = await tenant.tokens.lookup(tenant.store, await server.token(["p"]))

    async def create(op, path, data=None, **fields):
        logical_request = LogicalRequest("", op, path, data=data or {}, outcome=Outcome(audit=FakeAudit()), **fields)
        request = CoreRequest(
            op, path, None, logical_request.data, logical_request=logical_request, _routing=tenant.routing, token=token
        )
        request._root = tenant.store
        request.path_names = NAME if "/" in path else ()
        await authorization.load_policies(tenant, request)
        return request

    return create


async def test_a_token_is_valid_in_its_namespace_and_below_and_from_its_addresses(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "auth/token/roles/near", {"token_bound_cidrs": "10.0.0.0/8"})
    root = server.tenant
    team, _ = await root.namespaces.select(LogicalRequest("", "read", "x", namespace="team/"))
    inner = (await server.call("update", "auth/token/create", {"policies": ["x"]}, namespace="team/")).auth[
        "client_token"
    ]
    bound = await server.token(["default"], at="auth/token/create/near")
    for tenant, token, address, valid in [
        (team, inner, "", True),
        (root, inner, "", False),
        (team, bound, "10.0.0.1", True),
        (root, bound, "11.0.0.1", False),
        (root, "unknown", "", False),
    ]:
        request = LogicalRequest("", "read", "x", token, remote_address=address)
        assert (await authorization.authenticate(tenant, root.store, request) is not None) is valid
        assert request.outcome.invalid_token is (token == "unknown")


async def test_policies_of_a_parent_namespace_see_the_full_path(server):
    await server.call("update", "sys/namespaces/team")
    await server.policy("p", 'path "team/*" { capabilities = ["create", "read", "update"] }')
    token = await server.token(["p"])
    prefix = visited_namespaces_prefix(server.tenant.tokens.hash(token))
    await server.call("update", "sys/mounts/kv", {"type": "kv"}, namespace="team/")
    await server.call("update", "kv/a", {"a": 1}, token, namespace="team/")
    with pytest.raises(NotFound):
        await server.call("read", "cubbyhole/a", token=token, namespace="team/")
    assert await server.keys_stored(prefix) == []
    await server.call("update", "cubbyhole/a", {"a": 1}, token, namespace="team/")
    (visit,) = await server.keys_stored(prefix)
    assert await server.tenant.store.get(visit) == b""
    with pytest.raises(UnsupportedPath):
        await server.call("read", "missing/a", token=token, namespace="team/")


@pytest.mark.parametrize("by_creator", [False, True])
async def test_tokens_owned_or_created_by_a_disabled_entity_are_denied(server, request_for, by_creator):
    id_ = (await server.call("update", "identity/entity", {"name": "ann"})).data["id"]
    request = await request_for("update", "cubbyhole/a")
    fields = {"extensions": {"creator?": [id_, ""]}} if by_creator else {"entity_id": id_}
    request.token = request.token._replace(**fields)
    request.mount = server.tenant.router.match_lease("cubbyhole/a")[0]

    async def load(txn):
        request._root = txn
        await authorization.load_policies(server.tenant, request)

    await server.tenant.store.run(load)
    assert await server.keys_stored(visited_namespaces_prefix(request.token.key)) == []
    await server.call("update", f"identity/entity/id/{id_}", {"disabled": True})
    with pytest.raises(PermissionDenied):
        await server.tenant.store.run(load)


@pytest.mark.parametrize("check", [authorization.authorize, authorization.authorize_without_body])
async def test_a_denial_is_audited_and_explained(request_for, check):
    check(await request_for("read", "a/bob"), route())
    request = await request_for("read", "a/ann")
    with pytest.raises(PermissionDenied, match="permission denied") as denial:
        check(request, route())
    audit = request.logical_request.outcome.audit
    assert (audit.request, audit.decision.path) == (request, "a/Ann")
    assert (str(denial.value), denial.value.hint) == (
        authorization.DENIED,
        'Your rule for "a/Ann" does not grant "read".',
    )
    with pytest.raises(PermissionDenied) as denial:
        check(await request_for("read", "other"), route())
    assert 'path "other"' in denial.value.hint
    with pytest.raises(PermissionDenied):
        check(await request_for("read", "a/bob"), route(sudo=True))


async def test_the_body_of_a_write_is_read_if_it_may_create_something(request_for):
    authorization.authorize_without_body(await request_for("update", "new/ann"), route(exists="exists"))
    authorization.authorize_without_body(await request_for("read", "a/bob"), route(exists="exists"))
    with pytest.raises(PermissionDenied):
        authorization.authorize_without_body(await request_for("update", "new/ann"), route())


async def test_conditions_see_the_data_and_the_wrapping_ttl(server, request_for):
    request = await request_for("read", "bound", {"n": 1}, wrap_ttl=5)
    assert authorization.authorize(request, route()) is request.decision
    assert (request.decision.path, request.data) == ("bound", {"n": 1})
    problem = NotFound()
    assert (
        await authorization.error_without_route(server.tenant, request.token, request.logical_request, problem)
        is problem
    )
    assert request.logical_request.outcome.audit.decision == request.decision


async def test_a_missing_route_is_revealed_only_to_callers_whose_policies_cover_it(server, request_for):
    request = await request_for("read", "other")
    error = await authorization.error_without_route(server.tenant, request.token, request.logical_request, NotFound())
    assert (type(error), str(error)) == (PermissionDenied, authorization.DENIED)
    assert 'path "other" { capabilities = ["read"] }' in error.hint
    error = await authorization.error_without_route(server.tenant, None, request.logical_request, NotFound())
    assert type(error) is PermissionDenied


async def test_a_request_is_held_until_its_factors_are_approved(request_for):
    authorization.authorize(await request_for("read", "held"), route())
    request = await request_for("read", "held")
    with pytest.raises(NeedsApproval) as excinfo:
        authorization.authorize(request, route(sudo=True))
    audit = request.logical_request.outcome.audit
    assert (audit.request, audit.decision.path, request.decision) == (request, "held", None)
    assert (excinfo.value.token, excinfo.value.factors, excinfo.value.ttl) == (
        request.token,
        audit.decision.control.sudo,
        60,
    )
    authorization.authorize(await request_for("read", "held", approved=excinfo.value.factors), route(sudo=True))


@pytest.mark.parametrize(("given", "used"), [(None, 2), (0, 2), ("0", 2), (1, 1), ("many", "many")])
async def test_the_pagination_limit_is_the_default_limit(request_for, given, used):
    request = await request_for("list", "a/b/", {"after": "x", "limit": given})
    authorization.authorize(request, route())
    assert request.data == {"after": "x", "limit": used}


async def test_hidden_keys_are_removed_from_every_part_of_a_list(request_for):
    request = await request_for("list", "a/")
    response = Response(data={"keys": ["Ann", "bob"], "info": {"Ann": 1, "bob": 2}, "more": ("Ann", {}), "count": 2})
    await authorization.filter_keys(request, "{{.path}}{{.key}}", response)
    assert response.data == {"keys": ["bob"], "info": {"bob": 2}, "more": [{}], "count": 2}
    for data in (None, {"other": ["Ann"]}):
        await authorization.filter_keys(request, "{{.path}}{{.key}}", response := Response(data=data))
        assert response.data == data


@pytest.mark.parametrize("namespace", ["", "team/"])
async def test_a_list_filter_applies_the_rules_for_other_spellings_of_a_name(server, namespace):
    if namespace:
        await server.call("update", "sys/namespaces/team")
    path = f"{namespace}sys/policies/acl/"
    for name in ("admin", "web"):
        await server.call("update", path + name, {"policy": 'path "x" { policy = "read" }'})
    await server.policy(
        "p",
        f"""path "{path}" {{
          capabilities = ["list"]
          list_scan_response_keys_filter_path = "{{{{.path}}}}{{{{.key}}}}"
        }}
        path "{path}*" {{ capabilities = ["read"] }}
        path "{path}Admin" {{ capabilities = ["list"] }}""",
    )
    keys = (await server.call("list", path, token=await server.token(["p"]))).data["keys"]
    assert ("admin" in keys, "web" in keys) == (False, True)


async def test_a_listed_directory_needs_only_the_list_capability(server, request_for):
    await server.policy("p", 'path "sys/policies/acl/*" { capabilities = ["list"] }')
    response = Response(data={"keys": ["a/", "b"]})
    await authorization.filter_keys(await request_for("list", "sys/policies/acl/"), "{{.path}}{{.key}}", response)
    assert response.data["keys"] == ["a/"]


async def test_a_list_filter_reads_whether_the_names_of_a_mount_are_case_sensitive(server, request_for):
    await server.call("update", "sys/auth/ldap", {"type": "ldap"})
    await server.policy(
        "p", 'path "auth/ldap/users/*" { policy = "read" }\npath "auth/ldap/users/Ann" { policy = "deny" }'
    )
    response = Response(data={"keys": ["ann", "bob"]})
    await authorization.filter_keys(await request_for("list", "auth/ldap/users/"), "{{.path}}{{.key}}", response)
    assert response.data["keys"] == ["bob"]


async def test_a_list_filter_can_refer_to_the_namespace_of_the_token(server, request_for):
    await server.call("update", "sys/namespaces/team")
    await server.policy("p", 'path "sys/policies/acl/web" { capabilities = ["read"] }')
    request = await request_for("list", "kv/")
    team, _ = await server.tenant.namespaces.select(LogicalRequest("", "read", "x", namespace="team/"))
    request._routing = team.routing
    response = Response(data={"keys": ["admin", "web"]})
    await authorization.filter_keys(request, "sys/policies/acl/{{.key}}", response)
    assert response.data["keys"] == ["web"]


@pytest.mark.parametrize(
    ("op", "folder", "page", "keys"),
    [
        ("list", "v2/metadata/", {}, "bd"),
        ("list", "v2/metadata/", {"limit": 1}, "b"),
        ("list", "v2/metadata/", {"after": "b", "limit": 1}, "d"),
        ("list", "v2/metadata/", {"after": "d"}, "f"),
        ("list", "v2/metadata/", {"after": "f"}, ""),
        ("list", "v2/metadata/", {"after": "z"}, ""),
        ("scan", "v2/metadata/", {"after": "b", "limit": 1}, "bdf"),
        ("list", "v1/", {}, "bdf"),
        ("list", "v1/", {"after": "b"}, "df"),
    ],
)
async def test_pages_of_a_filtered_list_do_not_depend_on_hidden_names(server, op, folder, page, keys):
    for version, prefix in (("1", "v1/"), ("2", "v2/data/")):
        await server.call("update", f"sys/mounts/v{version}", {"type": "kv", "options": {"version": version}})
        for name in "abcdefg":
            await server.call("update", prefix + name, {"data": {"a": "b"}})
    await server.policy(
        "p",
        f"""path "{folder}" {{
          capabilities = ["list", "scan"]
          pagination_limit = 2
          list_scan_response_keys_filter_path = "{{{{.path}}}}{{{{.key}}}}"
        }}"""
        + "".join(f'\npath "{folder}{name}" {{ capabilities = ["read"] }}' for name in "bdf"),
    )
    assert (await server.call(op, folder, page, await server.token(["p"]))).data["keys"] == list(keys)


@pytest.fixture
async def filtered_page(server, request_for):
    """A function that authorizes a filtered list request and returns the handler's parameters and the filtered keys."""
    rule = 'path "f/*" { capabilities = ["read", "list"] list_scan_response_keys_filter_path = "{{.path}}{{.key}}" }'
    await server.policy("p", rule)

    async def page(**data):
        request, response = await request_for("list", "f/", data), Response(data={"keys": ["0", "a", "b"]})
        request.path_names = ()
        decision = authorization.authorize(request, route(params=PageParams))
        await authorization.filter_keys(request, decision.filter_path, response)
        return request.data, response.data["keys"]

    return page


async def test_only_the_paging_parameters_of_a_filtered_list_are_kept_from_its_handler(filtered_page):
    assert await filtered_page(after="0", limit=1, other="x") == ({"other": "x"}, ["a"])


@pytest.mark.parametrize("limit", [0, -1])
async def test_a_filtered_list_is_complete_without_a_positive_limit(filtered_page, limit):
    assert await filtered_page(limit=limit) == ({}, ["0", "a", "b"])


async def test_a_filtered_list_rejects_a_limit_that_is_no_integer(filtered_page):
    with pytest.raises(InvalidRequest, match="limit must be an integer"):
        await filtered_page(limit="x")
