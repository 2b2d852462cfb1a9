"""A new server initializes itself from its configuration once, and resumes if it was interrupted."""

import asyncio
import base64
import itertools
import sys
from dataclasses import replace

import hvac
import orjson
import pytest
from caveau.common.clock import FakeClock
from caveau.common.errors import CaveauError, PermissionDenied, UnsupportedPath
from caveau.server.access.requests.request import LogicalRequest
from caveau.server.config import ConfigError, ServerConfig, check, load
from caveau.server.core import Core
from caveau.server.process.first_start import first_start
from caveau.server.process.parts import make_seal
from caveau.server.seal.init import initialize
from caveau.storage.inmem import InmemStore
from caveau.tests.support.peers import CAVEAU, CAVEAU_CONFIG, server_at

BASE = """
storage "inmem" {}
listener "tcp" { tls_disable = true }
seal "static" {
  current_key_id = "a"
  current_key    = "%s"
}
""" % ("6b" * 32)
REQUESTS = """
initialize "people" {
  request "method" {
    operation = "update"
    path      = "/sys/auth/userpass"
    data      = { type = "userpass" }
  }
  request "policy" {
    operation = "create"
    path      = "sys/policies/acl/admin"
    data = {
      policy = <<EOT
path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }
EOT
    }
  }
  request "admin" {
    operation = "update"
    path      = "auth/userpass/users/admin"
    data = {
      password       = { eval_source = "env", eval_type = "string", env_var = "ADMIN_PASSWORD", require_present = true }
      token_policies = ["admin"]
    }
  }
}
initialize "secrets" {
  request "login" {
    operation = "update"
    path      = "auth/userpass/login/admin"
    data = {
      password = {
        eval_source     = "request"
        eval_type       = "string"
        initialize_name = "people"
        request_name    = "admin"
        field_selector  = ["data", "password"]
      }
    }
  }
  request "mount" {
    operation = "update"
    path      = "sys/mounts/secret"
    token = {
      eval_source     = "response"
      eval_type       = "string"
      initialize_name = "secrets"
      response_name   = "login"
      field_selector  = ["auth", "client_token"]
    }
    data = { type = "kv", options = { version = "1" } }
  }
}
"""


WITHOUT_PASSWORDS = """
initialize "a" {
  request "rights" {
    operation = "update"
    path      = "sys/policies/acl/admin"
    data = {
      policy = "path \\"*\\" { capabilities = [\\"create\\", \\"read\\", \\"update\\", \\"list\\", \\"sudo\\"] }"
    }
  }
  request "admin" {
    operation = "update"
    path      = "auth/token/create"
    data      = { id = "admin's", no_parent = true, policies = ["admin"] }
  }
  request "mount" {
    operation = "update"
    path      = "sys/mounts/secret"
    token = {
      eval_source     = "response"
      initialize_name = "a"
      response_name   = "admin"
      field_selector  = ["auth", "client_token"]
    }
    data      = { type = "kv" }
  }
  request "secret" {
    operation = "update"
    path      = "secret/a"
    token = {
      eval_source     = "request"
      initialize_name = "a"
      request_name    = "admin"
      field_selector  = ["data", "id"]
    }
    data      = { value = "1" }
  }
}
"""


@pytest.fixture
def configured(tmp_path):
    """Return a function that loads and validates configuration text as the server does."""
    numbers = itertools.count()

    def read(text: str) -> ServerConfig:
        file = tmp_path / f"{next(numbers)}.hcl"
        file.write_text(text)
        return check(load([str(file)], {}))

    return read


@pytest.fixture
def plain(configured):
    return configured(BASE)


@pytest.fixture
def config(configured):
    return configured(BASE + REQUESTS)


class ServerProcess:
    """Simulates a server process on ``store``, including self-initialization at startup."""

    def __init__(self, config: ServerConfig, store: InmemStore) -> None:
        self.core = Core(config, store, make_seal(config), clock=FakeClock())

    async def start(self) -> ServerProcess:
        await self.core.start()
        await first_start(self.core)
        return self

    async def ask(self, op: str, path: str, token: str = "", **data: str):
        return await self.core.handle(
            LogicalRequest("id", op, path, token=token, data=data, remote_address="127.0.0.1")
        )

    async def login(self) -> str:
        return (await self.ask("update", "auth/userpass/login/admin", password="hunter2")).auth["client_token"]


async def test_a_new_server_is_ready_for_its_users_and_nobody_else(config, monkeypatch, caplog):
    caplog.set_level("DEBUG", "caveau")
    monkeypatch.setenv("ADMIN_PASSWORD", "hunter2")
    store = InmemStore()
    server = await ServerProcess(config, store).start()
    token = await server.login()
    await server.ask("update", "secret/a", token, value="1")
    accessors = (await server.ask("list", "auth/token/accessors/", token)).data["keys"]
    assert len(accessors) == 2  # These belong to the two logins. The root token was revoked.
    await server.core.stop()
    restarted = await ServerProcess(config, store).start()
    response = await restarted.ask("read", "secret/a", await restarted.login())
    assert orjson.loads(orjson.dumps(response.data)) == {"value": "1"}
    assert "initialized automatically" in caplog.text
    assert "hunter2" not in caplog.text
    await restarted.core.stop()


async def test_a_failed_request_is_retried_at_the_next_start(config, monkeypatch, caplog):
    store = InmemStore()
    server = await ServerProcess(config, store).start()
    assert 'initialize "people", request "admin": environment variable ADMIN_PASSWORD is not set' in caplog.text
    with pytest.raises(Exception, match="invalid username or password"):
        await server.login()
    await server.core.stop()
    monkeypatch.setenv("ADMIN_PASSWORD", "hunter2")
    restarted = await ServerProcess(config, store).start()
    token = await restarted.login()
    assert (await restarted.ask("read", "sys/mounts", token)).data["secret/"]["type"] == "kv"
    assert len((await restarted.ask("list", "auth/token/accessors/", token)).data["keys"]) == 2  # no root token is left
    await restarted.core.stop()


async def test_no_root_token_is_left_after_a_failure(config):
    """The requests may have been removed from the configuration by the next start."""
    server = await ServerProcess(config, store := InmemStore()).start()
    assert not [key for key in store.copy() if "/token/id/" in key]
    await server.core.stop()


class RecordingStore(InmemStore):
    """A store that saves a copy of its contents after each commit, as a crash could leave them."""

    def __init__(self) -> None:
        super().__init__()
        self.states: list[dict[str, bytes]] = []

    def commit(self, batch):
        done = super().commit(batch)
        self.states.append(self.copy())
        return done


async def test_a_start_that_a_crash_cut_short_is_completed(configured, caplog):
    config = await asyncio.to_thread(configured, BASE + WITHOUT_PASSWORDS)
    server = await ServerProcess(config, recorded := RecordingStore()).start()
    await server.core.stop()
    assert len(recorded.states) > 10
    for state in recorded.states:
        store = InmemStore()
        store.replace(state)
        server = await ServerProcess(config, store).start()
        response = await server.ask("read", "secret/a", "admin's")
        assert orjson.loads(orjson.dumps(response.data)) == {"value": "1"}
        accessors = (await server.ask("list", "auth/token/accessors/", "admin's")).data["keys"]
        assert len(accessors) == 1  # No orphaned root token is left.
        await server.core.stop()
    assert not [record for record in caplog.records if record.levelname == "ERROR"]


async def test_a_new_server_can_apply_declarative_configuration(configured, tmp_path, caplog):
    people = "sys/auth/userpass: {type: userpass}\nauth/userpass/users/admin: {password: '%s'}\n"
    files = tmp_path / "people.yaml"
    config = await asyncio.to_thread(configured, BASE + f'initialize "home" {{ apply = "{files}" }}')
    await asyncio.to_thread(files.write_text, people % "@none")
    server = await ServerProcess(config, store := InmemStore()).start()
    assert 'initialize "home", request "apply": people.yaml:2: password starts with @' in caplog.text
    await server.core.stop()
    await asyncio.to_thread(files.write_text, people % "hunter2")
    restarted = await ServerProcess(config, store).start()
    assert not [key for key in store.copy() if "/token/id/" in key]
    assert await restarted.login()
    await restarted.core.stop()


async def test_a_forgotten_password(config, monkeypatch):
    """Without recovery shares, rerunning a request from the configuration is the way to reset the password."""
    monkeypatch.setenv("ADMIN_PASSWORD", "hunter2")
    server = await ServerProcess(config, store := InmemStore()).start()
    token = await server.login()
    await server.ask("update", "auth/userpass/users/admin", token, password="forgotten")
    for _ in range(5):  # Fail until the user is locked out.
        with pytest.raises(CaveauError):
            await server.login()
    await server.core.stop()
    server = await ServerProcess(replace(config, initialize_again=("people/admin",)), store).start()
    token = await server.login()
    # All of them belong to logins.
    assert len((await server.ask("list", "auth/token/accessors/", token)).data["keys"]) == 3
    await server.core.stop()
    with pytest.raises(ConfigError, match="no such request"):
        check(replace(config, initialize_again=("people/nobody",)))


async def test_only_the_configuration_can_use_raw_storage_while_its_endpoint_is_off(configured, monkeypatch):
    monkeypatch.setenv("ADMIN_PASSWORD", "hunter2")
    request = 'request "raw" { operation = "update", path = "sys/raw/note", data = { value = "text" } }'
    config = await asyncio.to_thread(configured, f'{BASE}{REQUESTS}initialize "repair" {{ {request} }}')
    server = await ServerProcess(config, InmemStore()).start()
    assert await server.core.unsealed().store.get("note") == b"text"
    with pytest.raises(UnsupportedPath):
        await server.ask("read", "sys/raw/note", await server.core.unsealed().create_root_token())
    await server.core.stop()


async def test_an_unfinished_start_is_mentioned_once_its_requests_are_gone(plain, config, caplog):
    store = InmemStore()
    await (await ServerProcess(config, store).start()).core.stop()
    caplog.clear()
    server = await ServerProcess(plain, store).start()
    assert "the automatic initialization was not completed" in caplog.text
    await server.core.stop()


@pytest.mark.parametrize("field", ['data = "x"', 'headers = ["x"]'])
async def test_a_request_of_the_wrong_type_does_not_stop_the_server(configured, caplog, field):
    request = f'initialize "a" {{ request "b" {{ operation = "update" path = "sys/auth/x" {field} }} }}'
    config = await asyncio.to_thread(configured, BASE + request)
    server = await ServerProcess(config, InmemStore()).start()
    assert 'initialize "a", request "b": data and headers must be maps' in caplog.text
    await server.core.stop()


async def test_a_store_that_someone_else_initialized_is_not_changed(plain, config):
    store = InmemStore()
    first = await ServerProcess(plain, store).start()
    root = (await initialize(first.core.seal))["root_token"]
    await first.core.stop()
    server = await ServerProcess(config, store).start()
    assert "userpass/" not in (await server.ask("read", "sys/auth", root)).data
    with pytest.raises(PermissionDenied):
        await server.ask("read", "sys/auth", "")
    await server.core.stop()


async def test_a_password_file_that_ends_with_a_line_break(configured, tmp_path, caplog):
    file = tmp_path / "password"
    await asyncio.to_thread(file.write_bytes, b"hunter2\r\n")
    source = 'eval_source = "env", eval_type = "string", env_var = "ADMIN_PASSWORD", require_present = true'
    text = (BASE + REQUESTS).replace(source, f'eval_source = "file", path = "{file}"')
    server = await ServerProcess(await asyncio.to_thread(configured, text), InmemStore()).start()
    assert f"{file} ends with a newline" in caplog.text
    login = await server.ask("update", "auth/userpass/login/admin", password="hunter2\r\n")
    assert login.auth is not None  # OpenBao also keeps the line break.
    await server.core.stop()


@pytest.mark.parametrize(("text", "problem"), [
    ('initialize "a" { request "b" { path = "x" } }', "needs operation"),
    ('initialize "a" { request "b" { operation = "do" path = "x" } }', "operation must be one of"),
    ('initialize "a" { request "b" { operation = "read" path = "x" colour = 1 } }', "no such field: colour"),
    ('initialize "a" { x = 1 }', "may only contain request blocks and apply, not x"),
    ('initialize "a" { request "b" { operation = "read" path = { eval_source = "cel" } } }', "not cel"),
    ('initialize "a" { request "b" { operation = "read" path = "x" } request "b" { operation = "read" path = "x" } }',
     "have the same name"),
])  # fmt: skip
def test_invalid_requests_are_rejected_before_the_start(configured, text, problem):
    with pytest.raises(ConfigError, match=problem):
        configured(BASE + text)


def test_self_initialization_requires_auto_unseal(configured):
    without_seal = BASE[: BASE.index("seal")]
    with pytest.raises(ConfigError, match="requires auto-unseal"):
        configured(without_seal + REQUESTS)


ROOT_TOKEN = """
initialize "first" {
  request "token" {
    operation = "update"
    path      = "auth/token/create-orphan"
    data      = { id = "root" }
  }
  %s
}
"""
OWN_SCHEDULE = """request "own" {
    operation = "update"
    path      = "sys/storage/raft/snapshot-auto/config/own"
    data      = { storage_type = "local", path_prefix = "$HOME/elsewhere", interval = "1h" }
  }"""


@pytest.mark.slow
@pytest.mark.parametrize(("requests", "expected"), [("", "daily"), (OWN_SCHEDULE, "own")], ids=["none", "own"])
def test_a_new_server_gets_a_schedule_unless_it_has_one_and_only_once(tmp_path, requests, expected):
    text = CAVEAU_CONFIG + BASE[BASE.index("seal ") :] + ROOT_TOKEN % requests
    path = "sys/storage/raft/snapshot-auto/config"
    with server_at(tmp_path, CAVEAU, text) as server:
        client = hvac.Client(url=server.address, token="root")
        assert client.list(path)["data"]["keys"] == [expected]
        client.delete(f"{path}/{expected}")
    again = [sys.executable, "-c", "import sys; from caveau.cli.main import main; main([*sys.argv[2:], sys.argv[1]])"]
    text = text.replace('id = "root"', 'id = "again"')
    with server_at(tmp_path, [*again, "-initialize-again=first/token"], text) as server:
        assert not hvac.Client(url=server.address, token="again").list(path)


@pytest.mark.parametrize(("content", "shares"), [(base64.b64encode(b"k" * 32) + b"\n", 1), (None, 0), (b"short", None)])
async def test_the_first_recovery_key_comes_from_a_file(configured, tmp_path, content, shares):
    file, store = tmp_path / "recovery.key", InmemStore()
    if content:
        await asyncio.to_thread(file.write_bytes, content)
    text = f'{BASE}{ROOT_TOKEN % ""}initial_recovery_key_file = "{file}"'
    process = ServerProcess(await asyncio.to_thread(configured, text), store)
    if shares is None:
        with pytest.raises(CaveauError, match="32 bytes in base64"):
            await process.start()
        assert not await process.core.seal.initialized()
    else:
        await process.start()
        assert (await process.ask("read", "sys/seal-status")).data["n"] == shares
    await process.core.stop()
