"""Kills a real server under load with SIGKILL, and checks that every acknowledged write is intact after a restart."""

import contextlib
import http.client
import json
import os
import random
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from caveau.tests.server.running import ServerProcess, port_of

pytestmark = pytest.mark.timing

ROUNDS = int(os.environ.get("CAVEAU_KILL_ROUNDS", "5"))
WRITERS = 5
MOUNTS = 2


class ServerKilled(Exception):
    """The server was killed, so it is unknown whether it applied the request."""


class Client:
    def __init__(self, port: int, token: str = "") -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=20)
        self.token = token

    def request(self, verb: str, path: str, body: Any = None, token: str | None = None) -> tuple[int, Any]:
        """Send a request and return the status and parsed body. Raises ServerKilled if the connection fails."""
        headers = {"X-Vault-Token": self.token if token is None else token}
        try:
            self.connection.request(verb, f"/v1/{path}", None if body is None else json.dumps(body), headers)
            response = self.connection.getresponse()
            text = response.read()
        except OSError, http.client.HTTPException:
            raise ServerKilled from None
        return response.status, json.loads(text) if text else None


def padding(writer: int, version: int) -> str:
    """Return deterministic filler text, often long enough for an entry to span several database pages."""
    return f"{writer}.{version}." * ((version * 37 + writer) % 700)


@dataclass
class Writer:
    """Writes successive versions of one secret with check-and-set."""

    number: int
    version: int = 0  # The last acknowledged version.

    @property
    def path(self) -> str:
        return f"kv/data/folder/{self.number}"

    def load(self, client: Client) -> None:
        """Write the next version."""
        new = self.version + 1
        data = {"version": new, "padding": padding(self.number, new)}
        status, response = client.request("POST", self.path, {"options": {"cas": self.version}, "data": data})
        assert status == 200, response
        assert response["data"]["version"] == new
        self.version = new

    def check(self, client: Client) -> None:
        """Assert that the acknowledged versions are intact, and continue from the server's current version."""
        status, response = client.request("GET", self.path)
        if status == 404 and self.version == 0:
            return
        assert status == 200, f"{self.path}: version {self.version} was acknowledged, {response} is there"
        current = response["data"]["metadata"]["version"]
        assert current - self.version in (0, 1), f"{self.path}: {self.version} was acknowledged, {current} is there"
        for version in range(max(1, current - 9), current + 1):
            status, response = client.request("GET", f"{self.path}?version={version}")
            assert status == 200, f"{self.path}: version {version} of {current} is missing: {response}"
            assert response["data"]["data"] == {"version": version, "padding": padding(self.number, version)}
        status, response = client.request("GET", f"kv/metadata/folder/{self.number}")
        assert (status, response["data"]["current_version"]) == (200, current)
        assert response["data"]["versions"].keys() == {
            str(number) for number in range(max(1, current - 9), current + 1)
        }
        self.version = current


@dataclass
class Tokens:
    """Creates tokens and revokes every third."""

    alive: list[str] = field(default_factory=list)
    dead: list[str] = field(default_factory=list)
    pending_revocation: str = ""  # A token whose revocation was requested but not acknowledged.
    created: int = 0

    def load(self, client: Client) -> None:
        """Create a token, and revoke it if it is a third one."""
        status, response = client.request("POST", "auth/token/create", {"policies": ["default"], "ttl": "5h"})
        assert status == 200, response
        token = response["auth"]["client_token"]
        self.alive.append(token)
        self.created += 1
        if self.created % 3 == 0:
            self.pending_revocation = self.alive.pop()
            status, response = client.request("POST", "auth/token/revoke", {"token": self.pending_revocation})
            assert status == 204, response
            self.dead.append(self.pending_revocation)
            self.pending_revocation = ""

    def check(self, client: Client) -> None:
        """Assert that acknowledged tokens are valid and that revoked ones are denied."""
        self.pending_revocation = ""
        for token in self.alive:
            status, response = client.request("GET", "auth/token/lookup-self", token=token)
            assert status == 200, f"a token that was given is refused: {response}"
            assert client.request("POST", "cubbyhole/own", {"a": "b"}, token)[0] == 204
        for token in self.dead:
            assert client.request("GET", "auth/token/lookup-self", token=token)[0] == 403, "a revoked token is good"
        del self.alive[:-50], self.dead[:-50]


@dataclass
class Mounts:
    """Enables a mount, writes to it and disables it again."""

    number: int
    steps: int = 0  # Acknowledged steps: enable, write, disable, enable ...

    @property
    def path(self) -> str:
        return f"mount{self.number}"

    def load(self, client: Client) -> None:
        """Perform the next step."""
        verb, path, body = [
            ("POST", f"sys/mounts/{self.path}", {"type": "kv"}),
            ("POST", f"{self.path}/a", {"step": self.steps}),
            ("DELETE", f"sys/mounts/{self.path}", None),
        ][self.steps % 3]
        status, response = client.request(verb, path, body)
        if self.steps % 3 == 0 and status == 400 and "already in use" in str(response):
            time.sleep(0.01)  # Wait for the purge of the previous mount, which resumes after an unseal.
            return
        assert status == 204, f"{verb} {path}: {response}"
        self.steps += 1

    def check(self, client: Client) -> None:
        """Assert that the server is at the last acknowledged step or the next one, and continue from there."""
        mounted = f"{self.path}/" in client.request("GET", "sys/mounts")[1]["data"]
        status, response = client.request("GET", f"{self.path}/a")
        step = self.steps % 3  # 0: not mounted, 1: mounted and empty, 2: mounted and written to
        if step == 0:
            assert not mounted or status == 404, f"{self.path} is gone and still answers {response}"
            assert status == 404, f"a new mount at {self.path} has what the one before held: {response}"
            self.steps += mounted
        elif step == 1:
            assert mounted, f"{self.path} was enabled and is not there"
            if status == 200:
                assert response["data"] == {"step": self.steps}
                self.steps += 1
        elif mounted:
            assert (status, response["data"]) == (200, {"step": self.steps - 1})
        else:
            assert status == 404
            self.steps += 1


def run_until_killed(work: Callable[[Client], None], client: Client, failures: list[BaseException]) -> None:
    """Call ``work`` repeatedly until the server is killed. Any other error is appended to ``failures``."""
    with contextlib.closing(client.connection):
        try:
            while True:
                work(client)
        except ServerKilled:
            return
        except BaseException as error:
            failures.append(error)


def start(directory: Path, number: int) -> ServerProcess:
    """Start a server that stores its data in ``directory``. ``number`` identifies the run."""
    (directory / "server.hcl").write_text(
        f'storage "sqlite" {{ path = "{directory}/caveau.db" }}\n'
        'listener "tcp" {\n address = "127.0.0.1:0"\n tls_disable = true\n}\n'
    )
    home = directory / f"run{number}"
    home.mkdir()
    return ServerProcess(home, f"-config={directory}/server.hcl").started()


def unseal(client: Client, key: str, root: str) -> tuple[str, str]:
    """Unseal the server, initialising it first if ``key`` is empty. Return the unseal key and the root token."""
    if not key:
        init_result = client.request("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})[1]
        key, root = init_result["keys"][0], init_result["root_token"]
    client.token = root
    status, response = client.request("PUT", "sys/unseal", {"key": key})
    assert (status, response["sealed"]) == (200, False)
    return key, root


@pytest.mark.slow
@pytest.mark.timeout(300 + 15 * ROUNDS)
def test_killed_under_load(tmp_path: Path) -> None:
    rng = random.Random(0)
    key, root = "", ""
    tokens, writers = Tokens(), [Writer(number) for number in range(WRITERS)]
    mounts = [Mounts(number) for number in range(MOUNTS)]
    loads = [tokens, *writers, *mounts]
    for number in range(ROUNDS + 1):
        run = start(tmp_path, number)
        client = Client(port_of(run), root)
        try:
            key, root = unseal(client, key, root)
            if not number:
                assert client.request("POST", "sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})[0] == 204
            for load in loads:
                load.check(client)
            if number == ROUNDS:
                break
            failures: list[BaseException] = []
            threads = [
                threading.Thread(target=run_until_killed, args=(load.load, Client(port_of(run), root), failures))
                for load in loads
            ]
            for thread in threads:
                thread.start()
            time.sleep(rng.uniform(0, rng.choice([0.05, 0.5, 1.5])))
            run.process.kill()
            for thread in threads:
                thread.join()
            assert not failures, failures
            assert "Traceback" not in run.log, run.log
        finally:
            client.connection.close()
            run.process.kill()
            run.process.wait()
    print(
        f"{ROUNDS} kills; {sum(workload.version for workload in writers)} versions, {tokens.created} tokens and "
        f"{sum(workload.steps for workload in mounts)} steps of mounts acknowledged"
    )


@pytest.mark.slow
def test_killed_while_revoking_the_children_of_a_token(tmp_path: Path) -> None:
    run = start(tmp_path, 0)
    client, revoker = Client(port_of(run)), Client(port_of(run))
    try:
        key, root = unseal(client, "", "")
        revoker.token = root
        parent = client.request("POST", "auth/token/create", {})[1]["auth"]["client_token"]
        children = [
            client.request("POST", "auth/token/create", {}, parent)[1]["auth"]["client_token"] for _ in range(1000)
        ]
        thread = threading.Thread(
            target=run_until_killed,
            args=(lambda caller: caller.request("POST", "auth/token/revoke", {"token": parent}), revoker, []),
        )
        thread.start()
        while client.request("GET", "auth/token/lookup-self", token=parent)[0] == 200:
            pass
        run.process.kill()
        thread.join()
        run.process.wait()
        client.connection.close()
        run = start(tmp_path, 1)
        client = Client(port_of(run))
        unseal(client, key, root)
        assert {client.request("GET", "auth/token/lookup-self", token=child)[0] for child in reversed(children)} == {
            403
        }
        run.wait_for(lambda: len(client.request("LIST", "auth/token/accessors")[1]["data"]["keys"]) == 1)
    finally:
        client.connection.close()
        run.process.kill()
        run.process.wait()
