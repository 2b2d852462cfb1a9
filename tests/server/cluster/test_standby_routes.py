"""Standbys return the same responses as the active node, whatever has changed there.

Every route that a standby serves itself is requested on both nodes: on an empty server, after creating an object of
each kind, and after deleting those objects. The objects are those in ``everything.yaml``, plus a few more.
"""

import itertools
import logging
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from operator import itemgetter
from pathlib import Path
from typing import Any

import orjson
import pytest
import yaml
from caveau.common.errors import CaveauError, NeedsLeader, UnsupportedPath
from caveau.framework.formats.jsontext import dumps
from caveau.framework.routes import Route
from caveau.server.access.requests.request import LogicalRequest
from caveau.server.cluster.standby_routing import can_standby_handle
from caveau.tests.server.apply.applying import ApplyHarness
from caveau.tests.server.apply.conftest import everything as everything
from caveau.tests.server.cluster.fake import Cluster, Node, cluster
from caveau.tests.server.sys.openapi_schemas import schema_of, schema_violations

pytestmark = pytest.mark.simulated

EXTRA_WRITES: Mapping[str, Mapping[str, Any]] = {
    "sys/applied": {"objects": {"a": {"b": 1}}},
    "sys/auth/userpass/tune": {"description": "people"},
    "sys/config/address": {"address": "https://vault.example.com"},
    "sys/grants/entity/name/ann": {"grants": {"shop/db": "reader"}},
    "sys/grants/group/name/admins": {"grants": {"shop/": "editor"}},
    "sys/mounts/later": {"type": "kv"},
    "sys/mounts/old/tune": {"description": "older"},
    "sys/namespaces/team": {},
    "sys/policies/acl/team": {"policy": 'path "old/*" { capabilities = ["read"] }'},
    "sys/policies/acl/team/one": {"policy": 'path "old/*" { capabilities = ["read"] }'},
    "sys/quotas/config": {"enable_rate_limit_response_headers": True},
    "sys/rotate/config": {"interval": "48h"},
    "auth/aws/config/identity": {"iam_alias": "unique_id"},
    "auth/aws/config/sts/123456789012": {"sts_role": "arn:aws:iam::123456789012:role/web"},
    "auth/cert/config": {"disable_binding": True},
    "cubbyhole/note": {"a": 1},
    "pki/config/cluster": {"path": "https://vault.example.com/v1/pki"},
    "pki/config/crl": {"expiry": "48h"},
    "ssh/config/zeroaddress": {"roles": "admin"},
    "transit/cache-config": {"size": 20},
    "transit/config/keys": {"disable_upsert": True},
}
"""Writes in addition to the objects of ``everything.yaml``."""
REQUEST_PARAMS = {
    "hash_input": "YWJj", "input": "YWJj", "ip": "10.0.0.1", "key_type": "ed25519", "name": "ann",
    "objects": {"a": {"b": 1}}, "operation": "read", "path": "shop/data/db", "paths": ["shop/data/db"],
    "plaintext": "YWJj",
}  # fmt: skip
"""Parameters sent with every request. Each route uses the ones that it declares."""
PATH_PARAMS = {
    "algorithm": "sha2-256", "issuer_ref": "default", "key_ref": "default", "plaintext": "plaintext",
    "prefix": "auth/token/create", "source": "platform", "tag": "root", "urlalgorithm": "sha2-256", "urlbytes": "8",
}  # fmt: skip
"""Values for path parameters that are not object names."""
NONDETERMINISTIC_PATHS = re.compile(r"crl/rotate|datakey|encrypt|generate$|issue/|random|resign|/sign")
"""Paths whose response differs every time, or where the active node writes before it responds."""
CONSTANT_ROUTES = re.compile(
    r"sys/(activation-flags|decode-token|experiments|internal/ui/(feature-flags|\w+-messages)|plugins/|raw($|\[)|tools/"
    r"|internal/acl/describe|version-history|well-known|grants/\w+/id/)"
)
"""Routes that do not depend on stored data, or that list only its folders. Routes by entity or group ID are included
because the IDs are not known in advance, and they share their handlers with the routes by name.
"""
NO_KEYS = "sys/plugins/runtimes/catalog/"  # as in Vault
SKIPPED_PATH = "sys/internal/specs/openapi"  # It is slow, and depends only on the mounts.


def paths(route: Route, names: Mapping[str, set[str]]) -> Iterator[str]:
    """Yield the paths of a route, with and without its optional parts, for all names that fit its parameters."""
    for path in route.openapi_paths():
        captured = re.findall(r"\{(\w+)\}", path)
        for values in itertools.product(
            *(sorted(names[parameter]) or [PATH_PARAMS.get(parameter, "none")] for parameter in captured)
        ):
            yield re.sub(r"\{\w+\}", "{}", path).format(*values) + ("/" if route.op in ("list", "scan") else "")


async def local_response(node: Node, op: str, path: str, data: Mapping[str, Any], token: str = "") -> Any:
    """Return a comparable form of the node's own response, or None if only the active node can handle the request."""
    request = LogicalRequest("", op, path, token=token or node.root, data=data, remote_address="127.0.0.1")
    try:
        response = await node.core.handle(request)
    except NeedsLeader:
        return None
    except CaveauError as error:
        return error.status, str(error)
    if NONDETERMINISTIC_PATHS.search(path):
        return response.status
    return dumps(response.data) if response.data is not None else response.body or b""


class RouteComparison:
    """Sends every request that standbys can serve to both nodes, and compares the responses."""

    def __init__(self, two: Cluster, names: Mapping[str, Mapping[str, set[str]]]) -> None:
        self._active, self._standby = two.nodes
        self._log, self._names = two.log, names
        self._requests: dict[tuple[str, str], str] = {}  # route templates, keyed by operation and path
        self.responses: dict[tuple[str, str], set[Any]] = defaultdict(set)
        self._last: dict[tuple[str, str], Any] = {}  # the latest responses, keyed by operation and path

    async def collect_requests(self) -> None:
        """Collect the requests that any node can serve."""
        namespaces = self._active.core.namespaces
        for mount in self._active.tenant.router:
            for route in mount.engine.routes:
                for relative_path in paths(route, self._names[mount.point]):
                    path = mount.point + relative_path
                    try:
                        matched, _ = mount.engine.match(route.op, relative_path)
                    except UnsupportedPath:  # The name is not valid for this route.
                        continue
                    if path != SKIPPED_PATH and await can_standby_handle(
                        namespaces, LogicalRequest("", route.op, path)
                    ):
                        self._requests[route.op, path] = mount.point + matched.template

    async def compare(self, *, token: str, accessor: str, lease: str, wrapping: str) -> None:
        """Send every request to both nodes and assert that the responses are equal.

        The arguments are used for the endpoints that look up a token, an accessor, a lease or a wrapping token.
        """
        differences = {}
        for (op, path), template in self._requests.items():
            lookup_params = {"accessor": accessor} if "accessor" in path else {"token": token}
            if path.startswith("sys/wrapping/"):
                lookup_params = {"token": wrapping}
            data = {**REQUEST_PARAMS, **lookup_params, "lease_id": lease}
            client_token = token if path.endswith(("-self", "resultant-acl")) else ""
            while True:
                log_length = len(self._log.entries)
                expected = await local_response(self._active, op, path, data, client_token)
                await self._standby.core.role.catch_up()
                actual = await local_response(self._standby, op, path, data, client_token)
                if path == "sys/internal/ui/address":  # without a public address, each node offers its own
                    actual = actual.replace(b"//b:8200", b"//a:8200")
                if actual in (expected, None) or log_length == len(self._log.entries):
                    break  # Otherwise a deletion was in progress between the requests.
            if actual is not None:
                self.responses[op, template].add((path, expected))
                self._last[op, path] = expected
                if actual != expected:
                    differences[op, path] = expected, actual
        assert differences == {}

    def schema_violations(self, document: Mapping[str, Any]) -> Iterator[tuple[str, list[str]]]:
        """Yield each path with the violations of the OpenAPI document in its latest read or list response."""
        for (op, path), body in self._last.items():
            if path.endswith("resultant-acl"):  # This test requests it for a specific path.
                continue
            if op in ("read", "list") and isinstance(body, bytes) and body.startswith(b"{"):
                schema = schema_of(document, op, self._requests[op, path], path)
                yield path, list(schema_violations(schema, orjson.loads(body)))

    def unchanged_routes(self) -> list[tuple[str, str]]:
        """Return the routes whose responses never changed."""
        return [
            route
            for route, responses in self.responses.items()
            if len(responses) == len({path for path, _ in responses})
        ]


@pytest.mark.slow
async def test_standbys_respond_like_the_active_node(everything: str, tmp_path: Path, caplog: pytest.LogCaptureFixture):
    resources = yaml.safe_load(everything)
    del resources["sys/storage/raft/snapshot-auto/config/daily"]  # this store has no snapshots
    mounts = {path: fields for path, fields in resources.items() if re.match(r"sys/(mounts|auth)/", path)}
    async with cluster(raw_storage_endpoint=True, introspection_endpoint=True) as two:
        active = two.nodes[0]
        await ApplyHarness(active, tmp_path / "mounts").file("mounts.yaml", yaml.safe_dump(mounts)).apply()
        names: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
        for path in (*resources, *EXTRA_WRITES, "sys/raw/core", "sys/raw/core/cors"):
            mount, relative_path = active.tenant.router.match(path)
            for name, value in mount.engine.match("update", relative_path)[1].items():
                names[mount.point][name].add(value)
        comparison = RouteComparison(two, names)
        await comparison.collect_requests()

        token = await active.token(["shop"])
        (lease,) = (await active.call("list", "sys/leases/lookup/auth/token/create")).data["keys"]
        lookups = {
            "token": token,
            "accessor": (await active.lookup(token))["accessor"],
            "lease": f"auth/token/create/{lease}",
            "wrapping": (await active.call("read", "sys/mounts", wrap_ttl=60)).wrap_info.token,
        }
        await comparison.compare(**lookups)

        objects = yaml.safe_dump(resources, sort_keys=False)
        await ApplyHarness(active, tmp_path / "files").file("home.yaml", objects).apply()
        for path, fields in EXTRA_WRITES.items():
            await active.call("update", path, dict(fields))
        await comparison.compare(**lookups)
        document = orjson.loads(dumps((await active.call("read", "sys/internal/specs/openapi")).data))
        assert [*filter(itemgetter(1), comparison.schema_violations(document))] == [(NO_KEYS, ["none of ['keys']"])]

        for path in reversed([*resources, *EXTRA_WRITES]):
            if path not in mounts:
                await local_response(active, "delete", path, {})  # some cannot be deleted
        await active.call("update", "sys/wrapping/unwrap", {"token": lookups["wrapping"]})
        await active.call("update", "auth/token/revoke", {"token": token})
        await comparison.compare(**lookups)
    unchanged_sys_routes = [item for item in comparison.unchanged_routes() if item[1].startswith("sys/")]
    assert [item for item in unchanged_sys_routes if not CONSTANT_ROUTES.match(item[1])] == [], (
        "change what they show, in MORE"
    )
    assert len(comparison.responses) > 300
    assert [item for item in caplog.records if item.levelno >= logging.ERROR] == []
