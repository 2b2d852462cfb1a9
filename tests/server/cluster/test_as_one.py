"""A cluster responds like a single server, whichever node gets the request and however leadership moves."""

import itertools
import random

import orjson
import pytest
from caveau.tests.server.audit.conftest import MemoryDevice
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving

pytestmark = pytest.mark.simulated

PATHS = ("kv-v2/data/a", "kv-v2/data/b", "one/x", "two/x", "team/kv/x")
POLICIES = (
    'path "kv-v2/data/a" { capabilities = ["read"] }',
    'path "+/x" { capabilities = ["read", "update", "create"] }',
    'path "sys/*" { capabilities = ["read", "list", "sudo"] }',
)
READS = (
    "sys/mounts/one", "sys/mounts/two", "sys/policies/acl/p", "sys/quotas/lease-count/q", "sys/config/cors",
    "sys/namespaces/team", "sys/key-status",
)  # fmt: skip
_VARYING_FIELDS = frozenset(
    {"accessor", "client_token", "counter", "created_time", "encryptions", "id", "install_time", "key_info", "modified",
     "plugin_version", "request_id", "running_plugin_version", "uuid"}
)  # fmt: skip


def normalize(value):
    """Return a response body without the fields that differ on every request."""
    if isinstance(value, dict):
        return {key: normalize(item) for key, item in value.items() if key not in _VARYING_FIELDS}
    return [normalize(item) for item in value] if isinstance(value, list) else value


def random_requests(rng: random.Random, count: int):
    """Yield random requests as (verb, path, body, whether to use the restricted token)."""
    for number in range(count):
        restricted = rng.random() < 0.3
        kind = rng.randrange(9)
        path = rng.choice(PATHS)
        if kind < 3:
            yield "GET", path, None, restricted
        elif kind < 5:
            yield "POST", path, {"data": {"v": number}} if path.startswith("kv-v2") else {"v": number}, restricted
        elif kind == 5:
            yield "DELETE", path, None, restricted
        elif kind == 6:
            mount = rng.choice(("one", "two", "team/sys/mounts/kv"))
            mount_path = mount if "/" in mount else f"sys/mounts/{mount}"
            yield rng.choice((("POST", mount_path, {"type": "kv"}, False), ("DELETE", mount_path, None, False)))
        elif kind == 7:
            yield "GET", rng.choice(READS), None, restricted
        else:
            yield rng.choice(
                (
                    ("PUT", "sys/policies/acl/p", {"policy": rng.choice(POLICIES)}, False),
                    ("POST", "sys/namespaces/team", {}, False),
                    ("POST", "sys/quotas/lease-count/q", {"max_leases": 1000 + number}, False),
                    ("DELETE", "sys/quotas/lease-count/q", None, False),
                    ("POST", "sys/config/cors", {"allowed_origins": f"https://{number}.test"}, False),
                    ("POST", "sys/rotate", None, False),
                    ("POST", "auth/token/renew-self", {}, False),
                )
            )


@pytest.mark.parametrize("seed", range(4))
async def test_a_cluster_responds_like_a_single_server(seed):
    rng = random.Random(seed)
    single = await Server().start(("kv-v2",))
    async with serving(single) as client, cluster(3) as three:

        async def request_single(verb, path, body, token):
            return await client.request(verb, f"/v1/{path}", body, token)

        first = three.nodes[0]
        tokens = []
        for server in (single, first):
            await server.policy("p", POLICIES[0])
            tokens.append(await server.token(["p"]))
        for verb, path, body, restricted in random_requests(rng, 150):
            if rng.random() < 0.05:
                three.set_leader(rng.randrange(3))
            node = rng.choice(three.nodes)
            expected = await request_single(verb, path, body, tokens[0] if restricted else single.root)
            response = await node.ask(verb, path, body, tokens[1] if restricted else None)
            assert (response.status, normalize(response.json if response.body else None)) == (
                expected.status, normalize(expected.json if expected.body else None),
            ), (verb, path, body, restricted)  # fmt: skip


UNUSUAL_PATHS = "kv-v2/data/%61", "sys/rekey/init", "team/kv/x", "team/sys/seal-status", "team/sys/metrics"
"""The standby does not both audit and forward any of these, since its own audit entry could arrive late."""
_PER_ENTRY_FIELDS = frozenset({"id", "remote_port", "time"})


async def test_a_standby_handles_and_audits_unusual_requests_like_the_active_node():
    async with cluster() as two:
        active, standby = two.nodes
        for verb, path, body in (
            ("POST", "kv-v2/data/a", {"data": {"v": 1}}),
            ("POST", "sys/namespaces/team", {}),
            ("POST", "team/sys/mounts/kv", {"type": "kv"}),
            ("POST", "sys/audit/file", {"type": "file", "options": {"file_path": "discard"}}),
        ):
            await active.ask(verb, path, body)
        await standby.ask("GET", "sys/mounts")  # By now the standby has the audit device too.
        logs = [MemoryDevice(), MemoryDevice()]
        for node, log in zip(two.nodes, logs, strict=True):
            node.core.audit.devices["file/"].channel.device = log

        async def request_with_audit(node, path, token):
            """Return the status, the body, and the audit entries of the node that handled the request."""
            for log in logs:
                log.written.clear()
            response = await node.ask("GET", path, None, token)
            entries = [orjson.loads(line) for line in logs[0].written or logs[1].written]
            for entry in entries:
                for part in (entry, entry["request"]):
                    for name in _PER_ENTRY_FIELDS & part.keys():
                        del part[name]
            return response.status, normalize(orjson.loads(response.body or b"null")), entries

        for path, token in itertools.product(UNUSUAL_PATHS, (None, "", "wrong")):
            assert await request_with_audit(standby, path, token) == await request_with_audit(active, path, token), (
                path,
                token,
            )
