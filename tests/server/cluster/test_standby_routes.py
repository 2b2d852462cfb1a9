"""Standbys answer as the active node does, whatever has changed there.

Every route that a standby answers itself is asked on both nodes: before there is anything, after an object of each kind
was made, and after these were deleted. The objects are those of ``everything.yaml``, and a few more.
"""

from __future__ import annotations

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
from caveau.framework.errors import CaveauError, NeedsLeader, UnsupportedPath
from caveau.framework.jsontext import dumps
from caveau.framework.routes import Route
from caveau.server.cluster.answering_node import can_any_node_answer
from caveau.server.requests.request import Incoming
from caveau.tests.server.apply.applying import Home
from caveau.tests.server.apply.conftest import everything as everything
from caveau.tests.server.cluster.fake import Cluster, Node, cluster
from caveau.tests.server.sys.described import schema_of, wrong

MORE: Mapping[str, Mapping[str, Any]] = {
    "sys/applied": {"objects": {"a": {"b": 1}}},
    "sys/auth/userpass/tune": {"description": "people"},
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
"""What is changed besides the objects of ``everything.yaml``."""
SENT = {
    "hash_input": "YWJj", "input": "YWJj", "ip": "10.0.0.1", "key_type": "ed25519", "name": "ann",
    "objects": {"a": {"b": 1}}, "operation": "read", "path": "shop/data/db", "paths": ["shop/data/db"],
    "plaintext": "YWJj",
}  # fmt: skip
"""Parameters of all requests. Each route takes those that it knows."""
CAPTURED = {
    "algorithm": "sha2-256", "issuer_ref": "default", "key_ref": "default", "plaintext": "plaintext",
    "prefix": "auth/token/create", "source": "platform", "tag": "root", "urlalgorithm": "sha2-256", "urlbytes": "8",
}  # fmt: skip
"""Parts of paths that are not names of objects."""
RANDOM = re.compile(r"crl/rotate|datakey|encrypt|generate$|issue/|random|resign|/sign")
"""Each answer is different, or the active node changes something before it answers."""
SAME_FOREVER = re.compile(
    r"sys/(activation-flags|decode-token|experiments|internal/ui/(feature-flags|\w+-messages)|plugins/|raw($|\[)|tools/"
    r"|version-history|well-known|grants/(generated-policies/)?\w+/id/)"
)
"""What does not depend on stored data, or shows only its folders. The IDs of entities and groups are not known in
advance, and their routes have the same handlers as those for names."""
NO_KEYS = "sys/plugins/runtimes/catalog/"  # as in Vault
NOT_ASKED = "sys/internal/specs/openapi"  # it takes long, and depends on the mounts alone


def paths(route: Route, names: Mapping[str, set[str]]) -> Iterator[str]:
    """The paths of a route, without and with its optional parts, for all names that it could take."""
    for path in route.openapi_paths():
        captured = re.findall(r"\{(\w+)\}", path)
        for values in itertools.product(*(sorted(names[each]) or [CAPTURED.get(each, "none")] for each in captured)):
            yield re.sub(r"\{\w+\}", "{}", path).format(*values) + ("/" if route.op in ("list", "scan") else "")


async def answer(node: Node, op: str, path: str, data: Mapping[str, Any], token: str = "") -> Any:
    """What a node itself answers; None if only the active node can."""
    incoming = Incoming("", op, path, token=token or node.root, data=data, remote_address="127.0.0.1")
    try:
        response = await node.core.handle(incoming)
    except NeedsLeader:
        return None
    except CaveauError as error:
        return error.status, str(error)
    if RANDOM.search(path):
        return response.status
    return dumps(response.data) if response.data is not None else response.body or b""


class Asked:
    """All requests that standbys answer, and the answers of the active node."""

    def __init__(self, two: Cluster, names: Mapping[str, Mapping[str, set[str]]]) -> None:
        self._active, self._standby = two.nodes
        self._log, self._names = two.log, names
        self._requests: dict[tuple[str, str], str] = {}  # the template of its route, by operation and path
        self.answers: dict[tuple[str, str], set[Any]] = defaultdict(set)
        self._last: dict[tuple[str, str], Any] = {}  # the last answers, by operation and path

    async def find(self) -> None:
        namespaces = self._active.core.namespaces
        for mount in self._active.tenant.router:
            for route in mount.engine.routes:
                for below in paths(route, self._names[mount.point]):
                    path = mount.point + below
                    try:
                        found, _ = mount.engine.match(route.op, below)
                    except UnsupportedPath:  # this name cannot be there
                        continue
                    if path != NOT_ASKED and await can_any_node_answer(namespaces, Incoming("", route.op, path)):
                        self._requests[route.op, path] = mount.point + found.template

    async def compare(self, *, token: str, accessor: str, lease: str, wrapping: str) -> None:
        """Ask both nodes about everything, also about ``token`` and a wrapping token."""
        different = {}
        for (op, path), template in self._requests.items():
            which = {"accessor": accessor} if "accessor" in path else {"token": token}
            if path.startswith("sys/wrapping/"):
                which = {"token": wrapping}
            data = {**SENT, **which, "lease_id": lease}
            by = token if path.endswith(("-self", "resultant-acl")) else ""
            while True:
                written = len(self._log.entries)
                expected = await answer(self._active, op, path, data, by)
                await self._standby.core.role.catch_up()
                found = await answer(self._standby, op, path, data, by)
                if found in (expected, None) or written == len(self._log.entries):
                    break  # otherwise something was still being deleted between the answers
            if found is not None:
                self.answers[op, template].add((path, expected))
                self._last[op, path] = expected
                if found != expected:
                    different[op, path] = expected, found
        assert different == {}

    def not_as(self, document: Mapping[str, Any]) -> Iterator[tuple[str, list[str]]]:
        """What is not as the OpenAPI document describes it in the last answers to reads and lists, by path."""
        for (op, path), found in self._last.items():
            if path.endswith("resultant-acl"):  # here it was asked about a path
                continue
            if op in ("read", "list") and isinstance(found, bytes) and found.startswith(b"{"):
                schema = schema_of(document, op, self._requests[op, path], path)
                yield path, list(wrong(schema, orjson.loads(found)))

    def unchanged(self) -> list[tuple[str, str]]:
        """The routes that have always answered the same."""
        return [route for route, found in self.answers.items() if len(found) == len({path for path, _ in found})]


@pytest.mark.slow
async def test_standbys_answer_as_the_active_node(everything: str, tmp_path: Path, caplog: pytest.LogCaptureFixture):
    described = yaml.safe_load(everything)
    del described["sys/storage/raft/snapshot-auto/config/daily"]  # this store has no snapshots
    mounts = {path: fields for path, fields in described.items() if re.match(r"sys/(mounts|auth)/", path)}
    async with cluster(raw_storage_endpoint=True, introspection_endpoint=True) as two:
        active = two.nodes[0]
        await Home(active, tmp_path / "mounts").file("mounts.yaml", yaml.safe_dump(mounts)).apply()
        names: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
        for path in (*described, *MORE, "sys/raw/core", "sys/raw/core/cors"):
            mount, below = active.tenant.router.match(path)
            for name, value in mount.engine.match("update", below)[1].items():
                names[mount.point][name].add(value)
        asked = Asked(two, names)
        await asked.find()

        token = await active.token(["shop"])
        (lease,) = (await active.call("list", "sys/leases/lookup/auth/token/create")).data["keys"]
        about = {
            "token": token,
            "accessor": (await active.lookup(token))["accessor"],
            "lease": f"auth/token/create/{lease}",
            "wrapping": (await active.call("read", "sys/mounts", wrap_ttl=60)).wrap_info.token,
        }
        await asked.compare(**about)

        objects = yaml.safe_dump(described, sort_keys=False)
        await Home(active, tmp_path / "files").file("home.yaml", objects).apply()
        for path, fields in MORE.items():
            await active.call("update", path, dict(fields))
        await asked.compare(**about)
        document = orjson.loads(dumps((await active.call("read", "sys/internal/specs/openapi")).data))
        assert [*filter(itemgetter(1), asked.not_as(document))] == [(NO_KEYS, ["none of ['keys']"])]

        for path in reversed([*described, *MORE]):
            if path not in mounts:
                await answer(active, "delete", path, {})  # some cannot be deleted
        await active.call("update", "sys/wrapping/unwrap", {"token": about["wrapping"]})
        await active.call("update", "auth/token/revoke", {"token": token})
        await asked.compare(**about)
    of_the_server = [each for each in asked.unchanged() if each[1].startswith("sys/")]
    assert [each for each in of_the_server if not SAME_FOREVER.match(each[1])] == [], "change what they show, in MORE"
    assert len(asked.answers) > 300
    assert [each for each in caplog.records if each.levelno >= logging.ERROR] == []
