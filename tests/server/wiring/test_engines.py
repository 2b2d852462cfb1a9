"""Which ``sys/`` routes are available outside the root namespace."""

import re
import runpy
from collections import Counter

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, UnsupportedPath
from caveau.server.mounts.route_groups import load_group
from caveau.server.wiring.engines import IdentityEngine, System
from caveau.tests.kernel.declaration import ROOT

EVERYTHING = 'path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"] }'
IN_NAMESPACES = {
    "applied", "auth", "capabilities", "capabilities-accessor", "capabilities-self", "control-group", "copy",
    "decode-token", "deletions", "events", "external-keys", "grants", "ha-status", "intents", "internal/acl",
    "internal/audit", "internal/counters", "internal/specs", "internal/ui", "leader", "leases", "locked-users", "mfa",
    "mounts", "move", "namespaces", "plugins", "policies", "policy", "remount", "renew", "replication", "revoke",
    "revoke-force", "revoke-prefix", "seal-backend-status", "seal-status", "search", "tools", "version-history",
    "wrapping", "links", "self",
}  # fmt: skip
"""The resources that a namespace has. Before you add one, make sure that it shows and changes nothing outside of it."""


@pytest.fixture
async def team(server):
    """The token of an administrator of the namespace ``team/``."""
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/policies/acl/admin", {"policy": EVERYTHING}, namespace="team/")
    created = await server.call("update", "auth/token/create", {"policies": ["admin"]}, namespace="team/")
    return created.auth["client_token"]


def requests() -> list[tuple[str, str]]:
    """Return an operation and a path for each route. Routes that lock the namespace come last."""
    paths = {(r.op, re.sub(r"\{\w+\}", "x", path).rstrip("/")) for r in System.routes for path in r.openapi_paths()}
    return sorted(paths, key=lambda request: ("api-lock" in request[1], request))


def resource(path: str) -> str:
    return re.match(r"(internal/)?[^/]+", path)[0]


async def test_a_namespace_has_only_the_allowed_routes(server, team):
    unavailable, available = set(), set()
    for op, path in requests():
        for token in (server.root, team, ""):
            for header, request_path in (("team/", f"sys/{path}"), ("", f"team/sys/{path}")):
                try:
                    await server.call(op, request_path, token=token, namespace=header)
                except CaveauError as error:
                    if "unavailable in namespaces" in str(error):
                        unavailable.add((op, path))
                        continue
                available.add((op, path))
    assert {resource(path) for _, path in available} == IN_NAMESPACES
    assert not unavailable & available
    assert len(unavailable | available) == len(requests())


async def test_a_namespace_administrator_cannot_take_part_in_root_token_generation(server, team):
    created = await server.call("update", "sys/generate-root-token/attempt")
    for op, path in (("read", "attempt"), ("delete", "attempt"), ("update", "attempt"), ("update", "update")):
        with pytest.raises(InvalidRequest, match="unavailable in namespaces"):
            await server.call(op, f"sys/generate-root-token/{path}", token=team, namespace="team/")
    assert (await server.call("read", "sys/generate-root-token/attempt")).data["nonce"] == created.data["nonce"]


async def test_a_path_that_no_namespace_has_is_unsupported(server, team):
    with pytest.raises(UnsupportedPath):
        await server.call("read", "sys/no-such-route", token=team, namespace="team/")


async def test_a_namespace_describes_only_the_routes_that_it_has(server, team):
    for namespace in ("", "team/"):
        described = (await server.call("read", "sys/internal/specs/openapi", namespace=namespace)).data["paths"]
        assert "/sys/mounts" in described
        assert ("/sys/seal" in described) == (not namespace)


def test_the_generated_files_match_the_routes():
    for file, text in runpy.run_path(str(ROOT / "scripts" / "routes.py"))["generated_files"]().items():
        assert file.read_text() == text, "run scripts/routes.py"


@pytest.mark.parametrize("engine", [System, IdentityEngine])
def test_the_table_finds_every_route_without_loading_all_groups(engine):
    for route in engine.routes:
        for path in route.openapi_paths():
            assert route in engine.routes_for(path)
    assert engine.path_fields == {route.path_field.key for route in engine.routes if route.path_field}


@pytest.mark.parametrize("engine", [System, IdentityEngine])
def test_no_two_groups_have_the_same_handler_or_path(engine):
    owners = Counter(
        key
        for group in map(load_group, engine.groups)
        for key in {key for r in group.routes for key in (r.handler, *((r.op, shape) for shape in r.shapes()))}
    )
    assert [key for key, count in owners.items() if count > 1] == []


async def test_a_handler_cannot_call_another_route_of_its_engine_directly(server):
    assert (await server.call("read", "sys/mounts")).data
    with pytest.raises(UnsupportedPath):
        await server.tenant.router["sys/"].call_engine(server.tenant.store, "read", "mounts")
