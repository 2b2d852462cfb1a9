"""Checks that random policies produce the same decisions in Caveau and in a real OpenBao.

``CAVEAU_FUZZ`` sets the number of capability comparisons. ``CAVEAU_SEED`` reproduces a run, and every failure prints
its seed.
"""

import http.client
import json
import os
import random
import re
from collections.abc import Iterator
from typing import Any

import pytest
from caveau.server.access.policy import ACL, parse_policy
from caveau.tests.support.peers import Server

pytestmark = [pytest.mark.peer, pytest.mark.timeout(1800)]

COMPARISONS = int(os.environ.get("CAVEAU_FUZZ", "3000"))
PATHS_PER_POLICY_SET = 60
REQUESTS = COMPARISONS // 10
NOW = 1_800_000_000.0


class BaoClient:
    """A JSON client for OpenBao that uses one persistent connection."""

    def __init__(self, server: Server) -> None:
        self.connection = http.client.HTTPConnection(server.netloc, timeout=30)
        self.root = server.token

    def call(self, method: str, path: str, body: Any = None, *, token: str = "", **headers: str) -> tuple[int, Any]:
        self.connection.request(
            method, f"/v1/{path}", None if body is None else json.dumps(body),
            {"X-Vault-Token": token or self.root} | {k.replace("_", "-"): v for k, v in headers.items()},
        )  # fmt: skip
        with self.connection.getresponse() as response:
            raw = response.read()
        return response.status, json.loads(raw) if raw.strip() else None

    def token_with(self, texts: list[str]) -> str:
        """Create a token that has exactly these policies."""
        for index, text in enumerate(texts):
            status, response = self.call("PUT", f"sys/policies/acl/p{index}", {"policy": text})
            assert status < 300, (text, response)
        names = [f"p{index}" for index in range(len(texts))]
        status, response = self.call(
            "POST", "auth/token/create", {"policies": names, "no_default_policy": True, "type": "batch"}
        )
        assert status == 200, response
        token: str = response["auth"]["client_token"]
        return token


@pytest.fixture(scope="module")
def peer(bao: Server) -> Iterator[BaoClient]:
    peer = BaoClient(bao)
    status, _ = peer.call("POST", "sys/mounts/kv1", {"type": "kv"})
    assert status == 204
    yield peer
    peer.connection.close()


@pytest.fixture
def rng(record_property: Any) -> random.Random:
    seed = int(os.environ.get("CAVEAU_SEED", "1"))
    record_property("seed", seed)
    print(f"CAVEAU_SEED={seed}")
    return random.Random(seed)


SEGMENTS = ["a", "b", "ab", "c", "", "a", "b"]
RULE_SEGMENTS = [*SEGMENTS, "+", "+", "+", "+b", "a+", "*", "b*c"]
WORDS = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo", "deny"]


def random_rule_path(rng: random.Random) -> str:
    path = "/".join(rng.choice(RULE_SEGMENTS) for _ in range(rng.choice([1, 2, 2, 3, 3, 4])))
    path = rng.choice(["", "", "", "", "/"]) + path + rng.choice(["", "", "", "/", "*", "*", "/*", "/+", "**"])
    return re.sub(r"\+\*+", "+", path)  # "+*" is invalid in a policy.


def random_capabilities(rng: random.Random) -> str:
    words = rng.sample(WORDS[:-1] if rng.random() < 0.85 else WORDS, rng.choice([0, 1, 1, 1, 2, 3]))
    lines = [f"capabilities = {json.dumps(words)}"]
    if rng.random() < 0.1:
        lines.append(f"capabilities = {json.dumps(rng.sample(WORDS, 1))}")
    if rng.random() < 0.1:
        lines.append(f'policy = "{rng.choice(["read", "write", "sudo", "deny", ""])}"')
    if rng.random() < 0.05:
        lines.append(f"expiration = {rng.choice([1, 1900000000])}")
    rng.shuffle(lines)
    return "\n  ".join(lines)


def random_policy(rng: random.Random) -> str:
    return "\n".join(
        f'path "{random_rule_path(rng)}" {{\n  {random_capabilities(rng)}\n}}' for _ in range(rng.choice([1, 2, 3, 5]))
    )


def random_path(rng: random.Random) -> str:
    parts = [rng.choice([*SEGMENTS, "abc", "+", "+b", "a+", "b*c", "*", "x"]) for _ in range(rng.choice([1, 2, 3, 4]))]
    return rng.choice(["", "", "", "/", "//"]) + "/".join(parts) + rng.choice(["", "", "/", "//"])


def matches_without_trailing_slash(acl: ACL, path: str) -> bool:
    """Return whether the rule that matches a folder is a rule for its name without the trailing slash.

    OpenBao uses such a rule only if no other rule matches, even a less specific one.
    """
    rule = acl.allow("list", path).path
    folder = path.lstrip("/") if path.endswith("/") else f"{path}/"
    return "+" in rule and rule[-1] != "*" and rule.count("/") < folder.count("/")


def test_capabilities(peer: BaoClient, rng: random.Random) -> None:
    compared = 0
    while compared < COMPARISONS:
        texts = [random_policy(rng) for _ in range(rng.choice([1, 1, 2, 3]))]
        acl = ACL((parse_policy(f"p{index}", text) for index, text in enumerate(texts)), now=NOW)
        paths = sorted({path for _ in range(PATHS_PER_POLICY_SET) if (path := random_path(rng)).strip("/")})
        token = peer.token_with(texts)
        status, response = peer.call("POST", "sys/capabilities", {"token": token, "paths": paths})
        assert status == 200, response
        theirs = {path: response["data"][path] for path in paths}
        ours = {path: acl.capabilities(path) for path in paths}
        different = {
            path: {"ours": ours[path], "bao": theirs[path]}
            for path in paths
            if ours[path] != theirs[path] and not (path.endswith("/") and matches_without_trailing_slash(acl, path))
        }
        assert not different, "\n".join([*texts, json.dumps(different, indent=1)])
        compared += len(paths)
    print(f"{compared} capability comparisons")


VALUES: list[Any] = ["x", "xy", "*", "", True, False, 1, 2.5, None, [], [1], {}, {"k": "x"}, "a*b", "axb"]
"""No lists of text: OpenBao does not compare their items."""
VALUE_PATTERNS = [
    '"x"',
    '"x*"',
    '"*y"',
    '"**"',
    '"*"',
    '""',
    "true",
    "1",
    '["x"]',
    "{}",
    '{ k = "x" }',
    '"a*b"',
    '"*x*"',
]
AMBIGUOUS_VALUES = ["true", "1", '""', '"**"']
"""What OpenBao denies only in one of the ways in which clients can write it."""
NAMES = ["p", "q", "Foo", "foo", "*"]


def random_parameters(rng: random.Random, key: str) -> str:
    entries = []
    patterns = [pattern for pattern in VALUE_PATTERNS if key == "allowed_parameters" or pattern not in AMBIGUOUS_VALUES]
    for _ in range(rng.choice([1, 1, 2, 3])):
        listed = ", ".join(rng.sample(patterns, rng.choice([0, 0, 1, 1, 2])))
        entries.append(f'"{rng.choice(NAMES)}" = [{listed}]')
    # Caveau merges names that differ only in case, whereas in OpenBao the result depends on Go's map iteration order.
    names = [entry.split('"')[1] for entry in entries]
    if len({name.lower() for name in names}) < len(set(names)):
        return ""
    return f"{key} = {{ {', '.join(entries)} }}"


def random_conditions(rng: random.Random) -> str:
    lines = ['capabilities = ["create", "update", "read", "delete", "list", "patch"]']
    lines += [random_parameters(rng, key) for key in ("allowed_parameters", "denied_parameters") if rng.random() < 0.5]
    if rng.random() < 0.2:
        lines.append(f"required_parameters = {json.dumps(rng.sample(NAMES[:-1], rng.choice([1, 2])))}")
    bounds = sorted(rng.sample([0, 1, 5, 10], 2))
    if rng.random() < 0.2:
        lines.append(f'min_wrapping_ttl = "{bounds[0]}s"')
    if rng.random() < 0.2:
        lines.append(f"max_wrapping_ttl = {bounds[1]}")
    return "\n  ".join(lines)


def test_requests(peer: BaoClient, rng: random.Random) -> None:
    """Compare parameter constraints and wrapping TTL bounds, on a mount that accepts any write."""
    peer.call("POST", "kv1/a/b", {"v": 1})
    for _ in range(REQUESTS // 10):
        texts = [f'path "kv1/a/b" {{\n  {random_conditions(rng)}\n}}' for _ in range(rng.choice([1, 2, 3]))]
        acl = ACL((parse_policy(f"p{index}", text) for index, text in enumerate(texts)), now=NOW)
        token = peer.token_with(texts)
        for _ in range(10):
            names = rng.sample(["p", "q", "P", "foo", "FOO"], rng.choice([0, 1, 1, 2]))
            body = {name: rng.choice(VALUES) for name in names}
            method = rng.choice(["POST", "POST", "POST", "GET", "DELETE", "LIST"])
            op = {"POST": "update", "GET": "read", "DELETE": "delete", "LIST": "list"}[method]
            wrap = rng.choice([None, None, None, 0, 3, 7, 20])
            headers = {} if wrap is None else {"X_Vault_Wrap_TTL": str(wrap)}
            status, response = peer.call(method, "kv1/a/b", body if method == "POST" else None, token=token, **headers)
            if method == "DELETE":
                peer.call("POST", "kv1/a/b", {"v": 1})
            ours = acl.allow(op, "kv1/a/b", data=body if method == "POST" else None, wrap_ttl=wrap)
            assert ours.allowed == (status != 403), (texts, method, body, wrap, status, response, ours)


def test_operations(peer: BaoClient, rng: random.Random) -> None:
    """Compare real requests, because a list or scan is matched differently than in a capabilities query."""
    for _ in range(REQUESTS // 20):
        texts = [
            "\n".join(
                f'path "kv1/{random_rule_path(rng).lstrip("/")}" {{\n  {random_capabilities(rng)}\n}}' for _ in range(4)
            )
            for _ in range(rng.choice([1, 2]))
        ]
        acl = ACL((parse_policy(f"p{index}", text) for index, text in enumerate(texts)), now=NOW)
        token = peer.token_with(texts)
        for _ in range(20):
            parts = [rng.choice(["a", "b", "ab", "c", "+b", "a+", "x"]) for _ in range(rng.choice([1, 2, 3]))]
            path = "kv1/" + "/".join(parts) + rng.choice(["", "", "/"])
            op = rng.choice(["list", "list", "scan", "read", "delete"])
            query = "?list=true" if op == "list" and rng.random() < 0.3 else ""
            method = {"list": "GET" if query else "LIST", "scan": "SCAN", "read": "GET", "delete": "DELETE"}[op]
            status, response = peer.call(method, path + query, token=token)
            ours = acl.allow(op, path)
            if op not in ("list", "scan") or not matches_without_trailing_slash(acl, path):
                assert ours.allowed == (status != 403), (texts, method, path, status, response, ours)
