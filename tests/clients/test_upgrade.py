"""During a rolling upgrade of a cluster, no client request is rejected, and no revoked token is accepted."""

import contextlib
import itertools
import threading
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import hvac
import pytest
import requests
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.released import NEWEST, command
from caveau.tests.support.three import ThreeNodeCluster
from caveau.tests.support.waiting import until

pytestmark = [
    pytest.mark.timing,
    pytest.mark.slow,
    pytest.mark.timeout(1800),
]  # a busy machine needs minutes for two releases


RETRYABLE_ERRORS = (requests.ConnectionError, hvac.exceptions.VaultDown)
"""Errors that common clients retry on: a node is restarting, or the cluster has just lost its leader."""
PAUSE_SECONDS = 0.01  # seconds between requests of the load
APP = 'path "+/*" { capabilities = ["create", "update", "read"] }'
TOKEN_KINDS: dict[str, dict[str, Any]] = {
    "service": {"ttl": "1h"},
    "batch": {"type": "batch", "ttl": "1h"},
    "periodic": {"period": "1h"},
    "orphan": {"no_parent": True, "ttl": "1h"},
    "limited": {"num_uses": 100, "ttl": "1h"},
    "role": {"role_name": "job"},
}


class UpgradeCluster(ThreeNodeCluster):
    """A cluster that starts with the released version."""

    def __init__(self, directory: Path, released: list[str]) -> None:
        super().__init__(directory)
        for node in self.nodes.values():
            node.argv = released

    def form(self) -> None:
        super().form()
        client = self.nodes["a"].client
        client.sys.enable_secrets_engine("kv", path="kv", options={"version": "1"})
        client.sys.enable_secrets_engine("kv", path="versions", options={"version": "2"})
        client.secrets.kv.v1.create_or_update_secret("x", {"v": "1"}, mount_point="kv")
        client.sys.create_or_update_policy("app", APP)
        client.auth.token.create_or_update_role("job", allowed_policies=["app"], orphan=True, token_period="1h")
        client.sys.enable_auth_method("approle")
        client.sys.enable_auth_method("userpass")
        client.auth.userpass.create_or_update_user("ann", "secret", policies=["app"])

    def restart(self, name: str, argv: list[str]) -> None:
        node = self.nodes[name]
        node.stop()
        node.argv = argv
        node.start()
        self.unseal(name)
        until(lambda: node.get("sys/health")[0] in (200, 473), problem=lambda: node.log)

    def client_for(self, name: str, token: str = "") -> hvac.Client:
        """Return an hvac client for a node, with the root token by default."""
        return hvac.Client(self.nodes[name].address, token or self.token, timeout=60)


def with_retries[T](call: Callable[[], T]) -> T:
    """Return the result of ``call``, retrying on the errors that common clients retry on."""
    results: list[T] = []

    def attempt() -> bool:
        with contextlib.suppress(*RETRYABLE_ERRORS):
            results.append(call())
        return bool(results)

    until(attempt)
    return results[0]


def create_tokens(client: hvac.Client) -> dict[str, str]:
    """Create a token of every kind and return them, keyed by a description for failure messages."""
    responses = {
        kind: with_retries(lambda o=o: client.auth.token.create(policies=["app"], **o))
        for kind, o in TOKEN_KINDS.items()
    }
    responses["login"] = with_retries(lambda: client.auth.userpass.login("ann", "secret", use_token=False))
    return {f"{kind} of {client.url}": response["auth"]["client_token"] for kind, response in responses.items()}


def use_tokens(cluster: UpgradeCluster, tokens: dict[str, str]) -> None:
    """Read, write and renew with each token on each node."""
    for (kind, token), name in itertools.product(tokens.items(), cluster.nodes):
        client = cluster.client_for(name, token)
        assert with_retries(lambda client=client: client.read("kv/x"))["data"] == {"v": "1"}, kind
        with_retries(lambda client=client: client.write("kv/y", v="2"))
        with_retries(lambda client=client: client.write_data("versions/data/y", data={"data": {"v": "2"}}))
        for reader in [cluster.client_for(node_name, token) for node_name in cluster.nodes]:
            assert with_retries(lambda reader=reader: reader.read("versions/data/y"))["data"]["data"] == {"v": "2"}, (
                kind
            )
        if "batch" not in kind:
            with_retries(client.auth.token.renew_self)


def exchange_tokens(cluster: UpgradeCluster, one: str, other: str) -> dict[str, str]:
    """Create tokens of every kind on two nodes, use them on all nodes and return them.

    Each of the two nodes also unwraps a response that the other has wrapped.
    """
    tokens = create_tokens(cluster.client_for(one)) | create_tokens(cluster.client_for(other))
    use_tokens(cluster, tokens)
    for wrapping, unwrapping in ((one, other), (other, one)):
        wrapped = with_retries(lambda at=wrapping: cluster.client_for(at).read("kv/x", wrap_ttl="1h"))["wrap_info"][
            "token"
        ]
        assert with_retries(cluster.client_for(unwrapping, wrapped).sys.unwrap)["data"] == {"v": "1"}
    return tokens


def revoke_tokens(cluster: UpgradeCluster, label: str) -> dict[str, str]:
    """Log in and revoke in each way that a release records differently, and return the revoked tokens."""
    root, tokens = cluster.client_for("b"), {}

    def write(path: str, **data: Any) -> Any:
        return with_retries(lambda: root.write_data(path, data=data))

    for kind in ("service", "batch"):
        name = f"{label}-{kind}"
        write(f"auth/approle/role/{name}", role_id=name, token_policies="app", token_type=kind)
        for role_id in (name, f"{name}-2"):
            write(f"auth/approle/role/{name}/role-id", role_id=role_id)
            secret_id = write(f"auth/approle/role/{name}/secret-id")["data"]["secret_id"]
            tokens[f"role {role_id}"] = write("auth/approle/login", role_id=role_id, secret_id=secret_id)["auth"]
        with_retries(lambda name=name: root.delete(f"auth/approle/role/{name}"))

        write(f"sys/auth/{name}", type="userpass")
        for user in ("moved", "disabled"):
            write(f"auth/{name}/users/{user}", password="secret", token_policies="app", token_type=kind)
            tokens[f"{user} {name}"] = write(f"auth/{name}/login/{user}", password="secret")["auth"]
        entity = with_retries(lambda name=name: root.read(f"identity/entity/id/{tokens[f'moved {name}']['entity_id']}"))
        target = write("identity/entity", name=name)["data"]["id"]
        write(f"identity/entity-alias/id/{entity['data']['aliases'][0]['id']}", canonical_id=target)
        write(f"identity/entity/id/{target}/sessions/revoke", all=True)
        assert_rejected(cluster, {name: tokens[f"moved {name}"]["client_token"]})
        with_retries(lambda name=name: root.sys.disable_auth_method(name))
    return {description: auth["client_token"] for description, auth in tokens.items()}


def assert_rejected(cluster: UpgradeCluster, tokens: dict[str, str]) -> None:
    for token, name in itertools.product(tokens.values(), cluster.nodes):
        with pytest.raises(hvac.exceptions.Forbidden):
            with_retries(partial(cluster.client_for(name, token).read, "kv/x"))


@contextlib.contextmanager
def background_load(cluster: UpgradeCluster) -> Iterator[None]:
    """Create tokens on each node and use them on the others in the background. On exit, assert that no request
    failed.
    """
    failures, successes, stop = [], 0, threading.Event()

    def work() -> None:
        nonlocal successes
        for creator, reader in itertools.cycle(itertools.permutations(cluster.nodes, 2)):
            if stop.wait(PAUSE_SECONDS):
                return
            try:
                token = cluster.client_for(creator).auth.token.create(policies=["app"], ttl="1h")["auth"][
                    "client_token"
                ]
                cluster.client_for(reader, token).read("kv/x")
                successes += 1
            except RETRYABLE_ERRORS:
                pass
            except Exception as error:
                failures.append(f"made at {creator}, used at {reader}: {error!r}")

    worker = threading.Thread(target=work)
    worker.start()
    try:
        yield
    finally:
        stop.set()
        worker.join()
    assert failures == []
    assert successes


def test_no_request_fails_during_a_rolling_upgrade(tmp_path: Path) -> None:
    released = command(NEWEST)
    cluster = UpgradeCluster(tmp_path / "cluster", released)
    try:
        cluster.form()
        with background_load(cluster):
            cluster.restart("b", CAVEAU)
            tokens = exchange_tokens(cluster, "a", "b")  # The released version is the leader.
            assert_rejected(cluster, revoked := revoke_tokens(cluster, "old"))
            cluster.restart("c", CAVEAU)
            cluster.nodes["a"].client.sys.step_down()
            cluster.leader("b", "c")
            tokens |= exchange_tokens(cluster, "a", "b")  # The released version is a follower.
            assert_rejected(cluster, revoked := revoked | revoke_tokens(cluster, "new"))
            cluster.restart("a", CAVEAU)
            assert_rejected(cluster, revoked)
            use_tokens(cluster, tokens)
            tokens |= create_tokens(cluster.client_for("a"))
            use_tokens(cluster, tokens)
    finally:
        for node in cluster.nodes.values():
            node.close()
