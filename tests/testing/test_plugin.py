"""Tests the ``caveau`` pytest fixture as other projects use it: a real server that is reset between tests."""

import os
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import hvac
import psutil
import pytest
from caveau.testing import Server, UnusedFaultWarning
from caveau.tests.support.waiting import until

SECRET = {"password": "x"}


@pytest.fixture
def client(caveau):
    hvac_client = caveau.client
    yield hvac_client
    hvac_client.adapter.close()


@pytest.mark.parametrize("run", range(2))
def test_state_is_reset_between_tests(caveau, client, run):
    """The second run must see nothing that the first run created."""
    assert client.sys.list_mounted_secrets_engines()["data"].keys() == {"secret/", "cubbyhole/", "identity/", "sys/"}
    with pytest.raises(hvac.exceptions.InvalidPath):
        client.secrets.kv.v2.read_secret("app", raise_on_deleted_version=True)
    caveau.seed({"secret/app": SECRET})
    assert client.secrets.kv.v2.read_secret("app", raise_on_deleted_version=True)["data"]["data"] == SECRET
    client.sys.enable_secrets_engine("transit")
    client.sys.create_or_update_policy("p", 'path "*" { capabilities = ["read"] }')
    client.auth.token.create(policies=["p"])
    caveau.seal()


def test_a_reset_keeps_the_process(caveau):
    """Starting another would take a second instead of milliseconds."""
    process = caveau._process
    caveau.seed({"secret/app": SECRET})
    caveau.reset()
    assert caveau._process is process
    assert process.poll() is None


@pytest.mark.long  # a benchmark
def test_a_reset_takes_milliseconds(caveau):
    caveau.reset()
    start = time.perf_counter()
    for _ in range(10):
        caveau.seed({"secret/app": SECRET})
        caveau.reset()
    assert (time.perf_counter() - start) / 10 < 1  # About 0.01 seconds on an idle machine.


@pytest.mark.parametrize("version", ["1", "2"])
@pytest.mark.parametrize("mount", ["old", "team/kv"])
def test_secrets_for_any_mount(caveau, client, mount, version):
    client.sys.enable_secrets_engine("kv", mount, options={"version": version})
    caveau.seed({f"{mount}/my äpp": SECRET})
    engine = client.secrets.kv.v1 if version == "1" else client.secrets.kv.v2
    assert engine.list_secrets("", mount_point=mount)["data"]["keys"] == ["my äpp"]


def test_secrets_for_a_mount_that_is_missing(caveau):
    with pytest.raises(RuntimeError, match="no mount found for shop/db: enable it first"):
        caveau.seed({"shop/db": SECRET})


def test_a_server_with_tls():
    with Server("-dev-tls") as server:
        server.seed({"secret/app": SECRET})
        client = server.client
        assert client.secrets.kv.v2.list_secrets("")["data"]["keys"] == ["app"]
        client.adapter.close()
        read = [sys.executable, "-m", "caveau", "kv", "get", "-field=password", "secret/app"]
        assert subprocess.check_output(read, env=os.environ | server.environment, text=True).strip() == "x"


def test_requests_wait_for_a_reset(caveau, client):
    """The application under test may have a thread that renews its token."""
    with ThreadPoolExecutor() as threads:
        future = threads.submit(lambda: [client.auth.token.create(ttl="1h") for _ in range(100)])
        while not future.done():
            caveau.reset()
        future.result()


def test_failures_on_demand(caveau, client):
    caveau.seed({"secret/app": SECRET})
    read = lambda: client.secrets.kv.v2.read_secret("app", raise_on_deleted_version=True)  # noqa: E731
    with caveau.failing(503, "secret/*"):
        with pytest.raises(hvac.exceptions.VaultDown):
            read()
        client.sys.read_health_status()
    client.token = caveau.expired_token()
    with pytest.raises(hvac.exceptions.Forbidden):
        read()


@pytest.mark.parametrize("path", ["secret/data/my *", "/secret/data/my app", "/v1/secret/*", "secret/my app"])
def test_paths_of_failures_as_people_write_them(caveau, client, path):
    with caveau.failing(503, path), pytest.raises(hvac.exceptions.VaultDown):
        client.secrets.kv.v2.read_secret("my app", raise_on_deleted_version=False)


@pytest.mark.parametrize("namespace", [None, "team"])
def test_a_fault_takes_the_path_that_seed_takes(caveau, client, namespace):
    if namespace:
        caveau.write(f"sys/namespaces/{namespace}", {})
        client.adapter.namespace = namespace
    client.sys.enable_secrets_engine("kv", "apps/kv", options={"version": "2"})
    client.sys.enable_secrets_engine("kv", "old", options={"version": "1"})
    with caveau.failing(503, "apps/kv/shop/db"), caveau.failing(503, "old/db"), caveau.failing(503, "apps/kv/shop/"):
        for path in ("apps/kv/data/shop/db", "apps/kv/metadata/shop/db", "old/db"):
            with pytest.raises(hvac.exceptions.VaultDown):
                client.read(path)
        with pytest.raises(hvac.exceptions.VaultDown):
            client.list("apps/kv/metadata/shop")
        for path in ("apps/kv/data/shop/db2", "apps/kv/data/other/shop/db", "old/data/db"):
            assert client.read(path) is None


def test_a_fault_that_no_request_triggers_is_reported(caveau, client):
    message = "triggered the fault for 'secret/shop/bd'. The latest requests were: GET secret/data/shop/db"
    with pytest.warns(UnusedFaultWarning, match=message) as caught:  # noqa: SIM117
        with caveau.slow(0.001), caveau.failing(503, "secret/shop/bd"):
            client.read("secret/data/shop/db")
    assert [warning.filename for warning in caught] == [__file__]


@pytest.mark.filterwarnings("error::caveau.testing.UnusedFaultWarning")
def test_a_filter_that_names_the_warning_makes_an_unused_fault_an_error(caveau):
    with pytest.raises(UnusedFaultWarning), caveau.failing(503):
        pass


def test_failure_with_an_unknown_field_is_rejected(caveau):
    with pytest.raises(RuntimeError, match="unknown field code: valid fields are path, method, status, body"):
        caveau.write("sys/dev/fail", {"code": 503})


def test_reset_cancels_rekey_and_root_generation(caveau, client):
    caveau.write("sys/generate-root/attempt", {})
    caveau.write("sys/rekey/init", {"secret_shares": 1, "secret_threshold": 1})
    caveau.reset()
    assert not client.sys.read_root_generation_progress()["started"]
    assert not client.sys.read_rekey_progress()["started"]


def test_nested_faults(caveau, client):
    start = time.perf_counter()
    with caveau.slow(0.2), caveau.failing(503, "secret/*"):
        with caveau.failing(500), pytest.raises(hvac.exceptions.InternalServerError):
            client.secrets.kv.v2.list_secrets("")
        assert time.perf_counter() - start >= 0.199
        client.sys.list_mounted_secrets_engines()
        with pytest.raises(hvac.exceptions.VaultDown):
            client.secrets.kv.v2.list_secrets("")
    with pytest.raises(hvac.exceptions.InvalidPath):
        client.secrets.kv.v2.list_secrets("")


def test_only_the_first_requests_fail(caveau, client):
    """Injecting and removing another failure in the meantime does not reset the count."""
    with caveau.failing(503, "secret/*", times=2):
        for _ in range(2):
            with caveau.slow(0.001), pytest.raises(hvac.exceptions.VaultDown):
                client.secrets.kv.v2.list_secrets("")
        with pytest.raises(hvac.exceptions.InvalidPath):
            client.secrets.kv.v2.list_secrets("")


def test_requests_are_recorded(caveau, client):
    caveau.seed({"secret/app": SECRET})
    caveau.reset()
    with caveau.failing(404), pytest.raises(hvac.exceptions.InvalidPath):
        client.secrets.kv.v2.read_secret("app", raise_on_deleted_version=True)
    client.sys.read_health_status(method="GET")
    assert caveau.requests == ["GET secret/data/app", "GET sys/health"]


def test_time_passes(caveau, client):
    """Tokens that expire during ``advance`` are gone when it returns, and a reset restores the clock."""
    start = time.time()
    accessors = lambda: client.auth.token.list_accessors()["data"]["keys"]  # noqa: E731
    before = accessors()
    client.auth.token.create(ttl="1h")
    caveau.advance(1800)
    assert len(accessors()) == len(before) + 1
    caveau.advance(1800)
    assert accessors() == before
    with pytest.raises(RuntimeError, match="'seconds' must be a non-negative number"):
        caveau.advance(-1)
    assert client.sys.read_health_status(method="GET")["server_time_utc"] >= start + 3599
    caveau.reset()
    assert client.sys.read_health_status(method="GET")["server_time_utc"] < start + 3599


def test_a_project_with_strict_warnings_and_a_module_named_as_in_the_standard_library(tmp_path, monkeypatch):
    (tmp_path / "secrets.py").write_text("raise SystemExit('this is not the standard library')")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONWARNINGS", "error")
    with Server() as server:
        process = server._process
    assert process.returncode == 0  # it did not have to be killed


def test_an_interrupt_for_the_tests_spares_the_server(caveau):
    """With ``pytest --pdb``, tests continue after Ctrl-C, which the terminal sends to the whole process group."""
    assert os.getpgid(caveau._process.pid) != os.getpgrp()


def test_the_log(caveau):
    assert "server started" in caveau.log


def test_slow_responses(caveau, client):
    with caveau.slow(0.2):
        start = time.perf_counter()
        client.sys.read_health_status()
        assert time.perf_counter() - start >= 0.199  # timers count whole milliseconds


def test_failure_request_sent_in_one_packet(caveau, client):
    """The second request's head is already cached, so no HTTP parser sees its body."""
    host = caveau.address.removeprefix("http://")
    fail = (
        f"POST /v1/sys/dev/fail HTTP/1.1\r\nHost: {host}\r\nX-Vault-Token: {caveau.token}\r\n"
        'Content-Length: 15\r\n\r\n{"status": 503}'
    )
    with socket.create_connection(host.split(":")) as connection:
        for _ in range(2):
            connection.sendall(fail.encode())
            assert connection.recv(1000).startswith(b"HTTP/1.1 204")
            with pytest.raises(hvac.exceptions.VaultDown):
                client.sys.list_mounted_secrets_engines()
            caveau.write("sys/dev/fail", {})


def test_clients_that_write_with_put(caveau):
    for name in ("mark", "reset", "fail"):
        write = [sys.executable, "-m", "caveau", "write", "-f", f"sys/dev/{name}"]
        subprocess.run(write, env=os.environ | caveau.environment, check=True)


def test_all_requests_go_to_the_process_that_fails(tmp_path):
    """Worker processes would not apply the injected failures."""
    (tmp_path / "caveau.hcl").write_text("worker_processes = 2")
    with Server(f"-config={tmp_path}/caveau.hcl") as server:
        assert psutil.Process(server._process.pid).children() == []


def test_only_the_root_token_controls_it(caveau, client):
    client.token = client.auth.token.create(policies=["default"])["auth"]["client_token"]
    with pytest.raises(hvac.exceptions.Forbidden):
        client.adapter.post("/v1/sys/dev/reset")


def test_the_list_of_processes_does_not_show_the_token(caveau):
    assert caveau.token not in " ".join(psutil.Process(caveau._process.pid).cmdline())


def test_a_path_of_the_api_causes_a_warning(caveau):
    """Otherwise the application under test would not find the secret, with no hint as to why."""
    with pytest.warns(UserWarning, match="For the API path secret/data/shop/db, use secret/shop/db"):
        caveau.seed({"secret/data/shop/db": {"password": "hunter2"}})


def test_a_project_with_a_seed(tmp_path):
    """Use the plugin in a separate pytest run."""
    (tmp_path / "pytest.ini").write_text("[pytest]\ncaveau_seed = seed.yaml\n")
    (tmp_path / "seed.yaml").write_text("secret/shop/db:\n  password: hunter2\n")
    (tmp_path / "test_shop.py").write_text(
        "def test_shop(caveau):\n"
        "    found = caveau.client.secrets.kv.v2.read_secret('shop/db', raise_on_deleted_version=True)\n"
        "    assert found['data']['data'] == {'password': 'hunter2'}\n"
    )
    result = subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, capture_output=True, text=True)
    assert "1 passed" in result.stdout, result.stdout


SHARED_SERVER = """
import pytest

def names(server):
    return (server.client.list("secret/metadata") or {"data": {"keys": []}})["data"]["keys"]

@pytest.fixture(scope="session", autouse=True)
def prepared(caveau_server):
    caveau_server.seed({"secret/marked": {}})
    caveau_server.mark()

@pytest.fixture
def for_one_test(caveau_server):
    caveau_server.seed({"secret/fixture": {}})

def test_first_step(caveau_server):
    caveau_server.seed({"secret/step": {}})
    caveau_server.seal()

def test_independent(for_one_test, caveau):
    assert names(caveau) == ["fixture", "marked"]

def test_second_step(caveau_server):
    assert caveau_server.requests[-1] == "POST sys/seal"
    assert caveau_server.client.sys.is_sealed()
    caveau_server.unseal()
    assert names(caveau_server) == ["marked", "step"]
    caveau_server.reset()
    assert names(caveau_server) == ["marked"]

def test_marks(caveau):
    caveau.seed({"secret/later": {}})
    caveau.mark()

def test_after_the_mark(caveau_server):
    assert names(caveau_server) == ["later", "marked"]
"""


def test_tests_that_reset_the_server_do_not_disturb_those_that_share_it(tmp_path):
    (tmp_path / "test_shop.py").write_text(SHARED_SERVER)
    result = subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, capture_output=True, text=True)
    assert "5 passed" in result.stdout, result.stdout


def test_server_reports_that_closed_stdin_stopped_it():
    flags = ["-dev-control", "-dev-no-store-token", "-dev-listen-address=127.0.0.1:0"]
    command = [sys.executable, "-m", "caveau", "server", "-dev", *flags]
    result = subprocess.run(command, input="", capture_output=True, text=True)
    assert "Standard input was closed; shutting down because -dev-control is set" in result.stdout


def test_server_exits_with_its_parent_process(tmp_path):
    """The server also removes its temporary files."""
    code = "import time, caveau.testing as t\ns = t.Server()\nprint(s._process.pid, flush=True)\ntime.sleep(60)"
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE, text=True, env=environment) as parent:
        assert parent.stdout is not None
        server = int(parent.stdout.readline())
        parent.send_signal(signal.SIGKILL)
    until(lambda: not psutil.pid_exists(server))
    assert list(tmp_path.iterdir()) == []
