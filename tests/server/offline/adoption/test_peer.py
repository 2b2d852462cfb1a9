"""After a snapshot of a real OpenBao is migrated, its clients get the same responses as before."""

import asyncio
import base64
import contextlib
import http.client
import json
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import orjson
import pytest
from caveau.common.clock import parse_rfc3339
from caveau.server.offline.adoption.migration import migrate_server
from caveau.server.offline.adoption.old_server import OldServer
from caveau.storage.vault_data import OldBarrier
from caveau.storage.vault_data.barrier import combine_unseal_key, unwrap_root_key
from caveau.storage.vault_data.sources import read_old_entries
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import InMemoryCopy
from caveau.tests.support.peers import Server as Peer
from caveau.tests.support.peers import bao_server_sealed, free_port
from caveau.tests.support.postgresql import Cluster
from caveau.tests.support.waiting import until

from .conftest import restart

pytestmark = pytest.mark.peer

CONFIG = """
storage "raft" {
  path = "$HOME"
  node_id = "one"
}
listener "tcp" {
  address = "127.0.0.1:$PORT"
  cluster_address = "127.0.0.1:$CLUSTER"
  tls_disable = true
}
api_addr = "http://127.0.0.1:$PORT"
cluster_addr = "http://127.0.0.1:$CLUSTER"
"""


class Bao:
    """A client for a real OpenBao server. ``tokens`` maps labels to the tokens that it has created."""

    def __init__(self, server: Peer) -> None:
        self._netloc = server.netloc
        self.token = ""
        self.key = b""
        self.tokens: dict[str, str] = {}

    def raw(self, method: str, path: str, body: Any = None, token: str = "", **headers: str) -> bytes:
        with contextlib.closing(http.client.HTTPConnection(self._netloc, timeout=60)) as connection:
            request_headers = {
                "X-Vault-Token": token or self.token,
                **{k.replace("_", "-"): v for k, v in headers.items()},
            }
            connection.request(method, f"/v1/{path}", json.dumps(body) if body is not None else None, request_headers)
            with connection.getresponse() as response:
                content = response.read()
                assert response.status < 300, (path, content)
                return content

    def __call__(self, method: str, path: str, body: Any = None, token: str = "", **headers: str) -> Any:
        content = self.raw(method, path, body, token, **headers)
        return json.loads(content) if content else None

    def start(self) -> None:
        """Initialize and unseal the server, and wait until it is active."""
        init = self("POST", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.token, self.key = init["root_token"], base64.b64decode(init["keys_base64"][0])
        self("POST", "sys/unseal", {"key": init["keys"][0]})
        until(lambda: self("GET", "sys/health"), ignoring=AssertionError)

    def create_tokens(self) -> None:
        """Create tokens of every kind, a token role and cubbyhole entries."""
        self("POST", "auth/token/roles/ci", {"allowed_policies": "default", "token_period": "24h", "orphan": True})
        for name, path, body in (
            ("service", "create", {"ttl": "24h", "display_name": "svc", "meta": {"a": "b"}}),
            ("periodic", "create-orphan", {"period": "24h"}),
            ("limited", "create", {"num_uses": 50, "explicit_max_ttl": "48h"}),
            ("of a role", "create/ci", {}),
            ("chosen", "create", {"id": "chosen-by-a-user", "ttl": "24h"}),
            ("batch", "create", {"type": "batch", "ttl": "24h"}),
            ("root", "create", {"policies": ["root"]}),
        ):
            params = {"policies": ["default"]} | body if name != "of a role" else body
            self.tokens[name] = self("POST", f"auth/token/{path}", params)["auth"]["client_token"]
        self("POST", "auth/token/renew", {"token": self.tokens["service"], "increment": "12h"})
        self("POST", "cubbyhole/a/b", {"v": "<1>"}, self.tokens["service"])
        self("POST", "cubbyhole/a", {"v": 2}, self.tokens["chosen"])

    def wrap(self, text_format: str) -> str:
        """Wrap a response, and return the token for it."""
        headers = {"X_Vault_Wrap_TTL": "1h", "X_Vault_Wrap_Format": text_format}
        token: str = self("POST", "sys/wrapping/wrap", {"a": "b"}, **headers)["wrap_info"]["token"]
        return token

    def issue_credentials(self, database: Cluster) -> dict[str, str]:
        """Issue two sets of dynamic database credentials, and return the usernames by lease ID. Also create a static
        role.
        """
        self("POST", "sys/mounts/database", {"type": "database"})
        url = database.url("postgres", "{{username}}", "{{password}}") + "?sslmode=disable"
        root = database.url("").removeprefix("postgres://").partition("@")[0].split(":")
        self("POST", "database/config/shop", {
            "plugin_name": "postgresql-database-plugin", "allowed_roles": "*", "connection_url": url,
            "username": root[0], "password": root[1],
        })  # fmt: skip
        create = """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"""
        self("POST", "database/roles/web", {"db_name": "shop", "creation_statements": create, "default_ttl": "1h"})
        database.psql("CREATE ROLE fixed LOGIN PASSWORD 'first'")
        self("POST", "database/static-roles/fixed", {"db_name": "shop", "username": "fixed", "rotation_period": "24h"})
        responses = [self("GET", "database/creds/web") for _ in range(2)]
        return {response["lease_id"]: response["data"]["username"] for response in responses}


@dataclass(frozen=True)
class SourceSnapshot:
    """The stored entries of the source server, and its responses by path and token label. ``leases`` maps lease IDs to
    database usernames.
    """

    entries: Mapping[str, bytes]
    key: bytes
    tokens: Mapping[str, str]
    responses: Mapping[tuple[str, str], Any]
    leases: Mapping[str, str] = field(default_factory=dict)
    wrapping: Sequence[str] = ()


READS = [("cubbyhole/a/b", "service"), ("cubbyhole/a", "chosen"), ("auth/token/roles/ci", "root")]
STATIC = "database/static-creds/fixed"
LISTED = ["sys/leases/lookup/auth/token/create", "sys/leases/lookup/auth/token/create/ci"]


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory, postgresql: Cluster) -> SourceSnapshot:
    snapshot = tmp_path_factory.mktemp("old") / "snapshot"
    with bao_server_sealed(CONFIG.replace("$CLUSTER", str(free_port()))) as server:
        bao = Bao(server)
        bao.start()
        bao.create_tokens()
        leases, wrapping = bao.issue_credentials(postgresql), [bao.wrap(text_format) for text_format in ("", "jwt")]
        snapshot.write_bytes(bao.raw("GET", "sys/storage/raft/snapshot"))
        reads = [("auth/token/lookup-self", name) for name in bao.tokens] + READS
        responses = {(path, name): bao("GET", path, token=bao.tokens[name])["data"] for path, name in reads}
        responses |= {(path, "root"): bao("LIST", path)["data"] for path in LISTED}
        responses[STATIC, "root"] = bao("GET", STATIC)["data"]
    return SourceSnapshot(dict(read_old_entries(snapshot)), bao.key, bao.tokens, responses, leases, wrapping)


@pytest.fixture
async def server(old: SourceSnapshot) -> AsyncIterator[Server]:
    server, copy = Server(), InMemoryCopy(old.entries)
    server.clock.now = time.time()
    await server.start()
    await migrate_server(
        OldServer(copy, OldBarrier(copy, unwrap_root_key(copy, combine_unseal_key([old.key])))), server.tenant
    )
    await restart(server)
    yield server
    await server.core.stop()


async def fetch(server: Server, old: SourceSnapshot, path: str, name: str, method: str = "read") -> Any:
    """Request ``path`` with the token labelled ``name``, and return the response data as plain JSON values."""
    return json.loads(orjson.dumps((await server.call(method, path, token=old.tokens[name])).data))


async def test_tokens_look_the_same(old: SourceSnapshot, server: Server) -> None:
    for name in old.tokens:
        path = "auth/token/lookup-self"
        ours, theirs = await fetch(server, old, path, name), dict(old.responses[path, name])
        theirs["ttl"] = pytest.approx(theirs["ttl"], abs=300)  # Time passes between the two lookups.
        for time_ in ("expire_time", "issue_time", "last_renewal"):
            if theirs.get(time_):
                expected = parse_rfc3339(theirs[time_])
                # The source server issues the lease some time after it has created the token. Caveau has one timestamp
                # for both, which stays within the second of ``creation_time``.
                if time_ == "issue_time":
                    expected = min(expected, theirs["creation_time"] + 1)
                ours[time_], theirs[time_] = parse_rfc3339(ours[time_]), pytest.approx(expected, abs=1)
        assert ours == theirs, name


async def test_tokens_read_the_same_data(old: SourceSnapshot, server: Server) -> None:
    for path, name in READS:
        assert await fetch(server, old, path, name) == old.responses[path, name]


async def test_wrapped_responses_are_unwrapped(old: SourceSnapshot, server: Server) -> None:
    for token in old.wrapping:
        response = await server.call("update", "sys/wrapping/unwrap", token=token)
        assert response.data["data"] == {"a": "b"}


async def test_leases_of_tokens_have_the_same_ids(old: SourceSnapshot, server: Server) -> None:
    for path in LISTED:
        assert await fetch(server, old, path, "root", "list") == old.responses[path, "root"]


async def test_database_users_are_revoked_with_their_migrated_leases(
    old: SourceSnapshot, server: Server, postgresql: Cluster
) -> None:
    async def users() -> int:
        names = ", ".join(f"'{name}'" for name in old.leases.values())  # other tests may have left users there
        sql = f"SELECT count(*) FROM pg_roles WHERE rolname IN ({names})"
        return int(await asyncio.to_thread(postgresql.psql, sql))

    first, second = old.leases
    if not await users():  # All tests share these users, and their leases expire in any test that advances the clock.
        await asyncio.to_thread(postgresql.psql, "; ".join(f'CREATE ROLE "{name}"' for name in old.leases.values()))
    assert await users() == 2
    renewed = await server.call("update", "sys/leases/renew", {"lease_id": first, "increment": 7200})
    assert (renewed.lease_id, renewed.lease_duration) == (first, 7200)
    server.clock.advance(3600)
    await server.reap()
    assert await users() == 1
    await server.call("update", "sys/leases/revoke", {"lease_id": first})
    assert await users() == 0
    assert second not in [id_ async for id_ in server.tenant.leases.index.walk("database/")]


async def test_a_static_role_is_rotated_when_it_is_due(
    old: SourceSnapshot, server: Server, postgresql: Cluster
) -> None:
    async def works(password: str) -> bool:
        url = postgresql.url("postgres", "fixed", password)
        return await asyncio.to_thread(postgresql.run, "psql", url, "-XAtc", "SELECT 1", check=False) == "1\n"

    before = old.responses[STATIC, "root"]["password"]
    server.clock.advance(23 * 3600)
    await server.reap()
    assert (await fetch(server, old, STATIC, "root"))["password"] == before
    assert await works(before)
    server.clock.advance(3600)
    await server.reap()
    after = (await fetch(server, old, STATIC, "root"))["password"]
    assert after != before
    assert await works(after)
    assert not await works(before)
