"""The real ``caveau server`` command: startup, serving, reload, shutdown, and error messages."""

import asyncio
import contextlib
import gc
import http.client
import json
import logging
import os
import re
import signal
import socket
import ssl
import stat
import sys
from base64 import b64encode
from pathlib import Path
from typing import Any

import hvac
import pytest
from caveau.cli.main import main
from caveau.server.config import ServerConfig, StorageConfig
from caveau.server.process.dev.certificates import write_certificates
from caveau.server.process.dev.dev import CERT_FILE
from caveau.server.process.os_integration import pid_file
from caveau.server.process.parts import make_store
from caveau.storage.migration_marker import MARKER_KEY
from caveau.tests.server.running import ServerProcess, port_of
from cryptography import x509


@pytest.fixture
def start(tmp_path):
    runs = []

    def start(*arguments: str, **options: Any) -> ServerProcess:
        home = tmp_path / f"run{len(runs)}"
        home.mkdir()
        runs.append(ServerProcess(home, *arguments, whole=True, **options))
        return runs[-1]

    yield start
    for run in runs:
        if run.process.poll() is None:
            run.process.kill()
            run.process.wait()


def get(port: int, path: str, token: str = "", context: ssl.SSLContext | None = None) -> tuple[int, dict, dict]:
    make = http.client.HTTPSConnection if context else http.client.HTTPConnection
    with contextlib.closing(make("127.0.0.1", port, timeout=60, **({"context": context} if context else {}))) as conn:
        conn.request("GET", path, headers={"X-Vault-Token": token})
        response = conn.getresponse()
        return response.status, json.loads(response.read() or b"{}"), dict(response.getheaders())


def config(path: Path, extra: str = "", listener: str = "tls_disable = true") -> str:
    path.write_text(
        f'storage "sqlite" {{ path = "{path.parent}/caveau.db" }}\n'
        f'listener "tcp" {{\n address = "127.0.0.1:0"\n {listener}\n}}\n{extra}\n'
    )
    return f"-config={path}"


STATIC_SEAL = f'seal "static" {{\n current_key_id = "1"\n current_key = "{"ab" * 32}"\n}}'
DEV = ("-dev", "-dev-listen-address=127.0.0.1:0", "-dev-root-token-id=root")


def test_dev_server(start, tmp_path):
    run = start(*DEV).started()
    run.wait_for(lambda: "Root Token" in run.out)
    port = port_of(run)
    assert f"export VAULT_ADDR='http://127.0.0.1:{port}'" in run.out
    assert "Root Token: root\n" in run.out
    for name in ("Vault", "OpenBao"):  # Container-based tests wait for these lines.
        assert f"==> {name} server started! Log data will stream in below:\n" in run.out
    assert re.search(r"^Unseal Key: [A-Za-z0-9+/=]{44}$", run.out, re.MULTILINE)
    assert get(port, "/v1/sys/mounts/secret/tune", "root")[0] == 200
    assert get(port, "/v1/sys/mounts", "wrong")[0] == 403
    token_file = tmp_path / "run0" / ".vault-token"
    assert token_file.read_text() == "root"
    assert stat.S_IMODE(token_file.stat().st_mode) == 0o600
    assert run.end() == 0
    assert "Root Token" not in run.log
    assert "Traceback" not in run.log


def test_dev_with_the_first_version_of_kv(start, tmp_path):
    (tmp_path / "seed.json").write_text('{"secret/a": {"data": "x"}}')
    run = start(*DEV, "-dev-kv-v1", f"-dev-seed={tmp_path}/seed.json").started()
    run.wait_for(lambda: "Root Token" in run.out)
    assert get(port_of(run), "/v1/secret/a", "root")[1]["data"] == {"data": "x"}
    assert run.end() == 0


def test_dev_with_declarative_configuration(start, tmp_path):
    (tmp_path / "files").mkdir()
    (tmp_path / "files" / "shop.yaml").write_text("sys/mounts/shop: {type: kv}\nshop/db: {user: app}\n")
    run = start(*DEV, f"-dev-seed={tmp_path}/files").started()
    run.wait_for(lambda: "Root Token" in run.out)
    assert get(port_of(run), "/v1/shop/db", "root")[1]["data"] == {"user": "app"}
    assert run.end() == 0


def test_dev_root_token_and_address_from_the_environment(start, tmp_path):
    environ = {"VAULT_DEV_ROOT_TOKEN_ID": "from-vault", "BAO_DEV_LISTEN_ADDRESS": "127.0.0.1:0"}
    run = start("-dev", "-dev-no-store-token", environ=environ).started()
    assert get(port_of(run), "/v1/auth/token/lookup-self", "from-vault")[0] == 200
    assert not (tmp_path / "run0" / ".vault-token").exists()
    assert run.end(signal.SIGINT) == 0


def test_dev_with_a_configuration_has_its_listeners_too(start, tmp_path):
    (tmp_path / "more.hcl").write_text(
        f'listener "unix" {{ address = "{tmp_path}/s" }}\ncluster_name = "blue"\nlog_level = "warn"'
    )
    run = start(*DEV, f"-config={tmp_path}/more.hcl").started()
    assert get(port_of(run), "/v1/sys/seal-status")[1]["cluster_name"] == "blue"
    assert stat.S_ISSOCK((tmp_path / "s").stat().st_mode)
    assert f'Listener 2: unix (addr: "{tmp_path}/s"' in run.out
    assert "[INFO]" not in run.log
    assert run.end() == 0
    assert not (tmp_path / "s").exists()


def test_dev_tls(start, tmp_path):
    directory = tmp_path / "certs"
    run = start(*DEV, "-dev-tls", f"-dev-tls-cert-dir={directory}", "-dev-tls-san=vault.test").started()
    run.wait_for(lambda: "VAULT_CACERT" in run.out)
    context = ssl.create_default_context(cafile=str(directory / "vault-ca.pem"))
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    assert get(port_of(run), "/v1/sys/mounts", "root", context)[0] == 200
    with (
        socket.create_connection(("127.0.0.1", port_of(run))) as raw,
        context.wrap_socket(raw, server_hostname="vault.test") as wrapped,
    ):
        assert wrapped.version() == "TLSv1.3"
    assert stat.S_IMODE((directory / "vault-key.pem").stat().st_mode) == 0o600
    assert run.end() == 0


def test_dev_tls_for_an_internationalized_name(tmp_path):
    write_certificates(tmp_path, "127.0.0.1:0", ("münchen.example",))
    certificate = x509.load_pem_x509_certificate((tmp_path / CERT_FILE).read_bytes())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert "xn--mnchen-3ya.example" in names.get_values_for_type(x509.DNSName)


def test_dev_tls_in_a_temporary_directory_is_cleaned_up(start):
    run = start(*DEV, "-dev-tls").started()
    run.wait_for(lambda: "VAULT_CACERT" in run.out)
    directory = Path(re.search(r"VAULT_CACERT='([^']+)'", run.out)[1]).parent
    assert directory.is_dir()
    assert run.end() == 0
    assert not directory.exists()


@pytest.mark.timing
@pytest.mark.slow
@pytest.mark.parametrize("wait_for", ["dev-init-begun", "caveau.db", "caveau.db-wal", "dev-keys.json"])
def test_dev_persist_survives_a_kill_at_its_first_start(start, tmp_path, wait_for):
    kept = tmp_path / "kept"
    flags = (f"-dev-persist={kept}", "-dev-listen-address=127.0.0.1:0", "-dev-no-store-token")
    kept.mkdir(mode=0o700)
    for unfinished in ("dev-init-begun", "dev-keys.json"):
        (kept / f"{unfinished}.1.new").touch()  # A kill while writing the file leaves this behind.
    for _ in range(2):
        run = start(*flags)
        # Some of these files exist only briefly.
        run.wait_for(lambda: (kept / wait_for).exists() or (kept / "dev-keys.json").exists())
        run.process.kill()
        run.process.wait()
    run = start(*flags).started()
    assert sorted(file.name for file in kept.iterdir() if not file.name.startswith("caveau.db")) == ["dev-keys.json"]
    token = json.loads((kept / "dev-keys.json").read_text())["root_token"]
    assert get(port_of(run), "/v1/sys/mounts/secret/tune", token)[0] == 200


@pytest.mark.timing
@pytest.mark.slow
def test_dev_server_with_auto_unseal(start, tmp_path):
    (tmp_path / "seal.hcl").write_text(STATIC_SEAL)

    def begin() -> tuple[ServerProcess, hvac.Client, str]:
        run = start(*DEV, f"-config={tmp_path}/seal.hcl", f"-dev-persist={tmp_path}/kept").started()
        run.wait_for(lambda: "Root Token" in run.out)
        assert get(port_of(run), "/v1/sys/seal-status")[1]["type"] == "static"
        assert get(port_of(run), "/v1/sys/mounts/secret/tune", "root")[0] == 200
        client = hvac.Client(f"http://127.0.0.1:{port_of(run)}", "root", timeout=60)
        return run, client, re.search(r"^Recovery Key: (\S{44})$", run.out, re.MULTILINE)[1]

    run, client, first_key = begin()
    snapshot = client.adapter.get("/v1/sys/storage/raft/snapshot").content
    nonce = client.sys.start_rekey(secret_shares=1, secret_threshold=1, recovery_key=True)["nonce"]
    [second_key] = client.sys.rekey(first_key, nonce, recovery_key=True)["keys_base64"]
    assert run.end() == 0

    run, client, shown_key = begin()
    assert shown_key == second_key
    client.adapter.post("/v1/sys/storage/raft/snapshot-force", data=snapshot)
    assert run.end() == 0

    run, _, shown_key = begin()
    assert shown_key == first_key
    assert run.end() == 0


@pytest.mark.timing
@pytest.mark.slow
def test_dev_server_exits_if_an_initialize_block_fails(start, tmp_path):
    block = 'initialize "a" {\n request "b" {\n operation = "update"\n path = "sys/mounts/a"\n }\n}'
    (tmp_path / "server.hcl").write_text(f"{STATIC_SEAL}\n{block}")
    run = start(*DEV, f"-config={tmp_path}/server.hcl")
    assert run.process.wait(120) == 1
    assert 'initialize "a", request "b"' in run.log


@pytest.mark.timing
@pytest.mark.slow
def test_dev_persist_comes_back_with_data_and_token(start, tmp_path):
    flags = ("-dev-persist=" + str(tmp_path / "kept"), "-dev-listen-address=127.0.0.1:0", "-dev-cluster-json=c.json")
    first = start(*flags).started()
    first.wait_for(lambda: "Root Token" in first.out)
    token = re.search(r"Root Token: (\S+)", first.out)[1]
    keys = tmp_path / "kept" / "dev-keys.json"
    assert stat.S_IMODE(keys.stat().st_mode) == 0o600
    cluster = json.loads((tmp_path / "run0" / "c.json").read_text())
    assert cluster["root_token"] == token
    assert cluster["nodes"] == [{"api_address": f"http://127.0.0.1:{port_of(first)}"}]
    assert first.end() == 0
    # A test suite that waits for the next server must not find a stale file.
    assert not (tmp_path / "run0" / "c.json").exists()
    (tmp_path / "seed.json").write_text('{"secret/a": {"b": "c"}}')
    second = start(*flags, f"-dev-seed={tmp_path}/seed.json").started()
    assert "-dev-seed is ignored" in second.log
    assert get(port_of(second), "/v1/auth/token/lookup-self", token)[0] == 200
    assert second.end() == 0
    keys.unlink()
    lost = start(*flags)
    assert lost.process.wait(120) == 1
    assert "contains data but no dev-keys.json" in lost.log


@pytest.mark.timing
@pytest.mark.slow
def test_dev_persist_auto_unseals_after_a_rekey_and_after_a_restore(start, tmp_path):
    flags = (f"-dev-persist={tmp_path}/kept", "-dev-listen-address=127.0.0.1:0", "-dev-no-store-token")

    def begin() -> tuple[ServerProcess, hvac.Client]:
        run, keys = start(*flags).started(), json.loads((tmp_path / "kept" / "dev-keys.json").read_text())
        return run, hvac.Client(f"http://127.0.0.1:{port_of(run)}", keys["root_token"], timeout=60)

    run, client = begin()
    snapshot = client.adapter.get("/v1/sys/storage/raft/snapshot").content
    first = json.loads((tmp_path / "kept" / "dev-keys.json").read_text())["unseal_key"]
    nonce = client.sys.start_rekey(secret_shares=3, secret_threshold=2)["nonce"]
    assert client.sys.rekey(first, nonce)["complete"]
    run.process.kill()  # The new keys must already be saved, without a clean shutdown.
    run.process.wait()

    run, client = begin()
    assert not client.sys.is_sealed()
    assert client.auth.token.lookup_self()
    client.adapter.post("/v1/sys/storage/raft/snapshot-force", data=snapshot)
    assert run.end() == 0

    run, client = begin()
    assert not client.sys.is_sealed()
    assert json.loads((tmp_path / "kept" / "dev-keys.json").read_text())["unseal_key"] == first
    assert run.end() == 0


@pytest.mark.timing
@pytest.mark.slow
def test_dev_persist_keeps_the_key_of_a_restored_server(start, tmp_path):
    flags = (f"-dev-persist={tmp_path}/kept", "-dev-listen-address=127.0.0.1:0", "-dev-no-store-token")
    run = start(*flags).started()
    assert run.end() == 0
    file = tmp_path / "kept" / "dev-keys.json"
    right = json.loads(file.read_text())
    file.write_text(json.dumps(right | {"unseal_key": b64encode(bytes(32)).decode()}))
    for sealed in (True, False):
        run = start(*flags).started()
        client = hvac.Client(f"http://127.0.0.1:{port_of(run)}", timeout=60)
        assert client.sys.is_sealed() is sealed
        assert ("unseal it with 'caveau operator unseal'" in run.log) is sealed
        client.sys.submit_unseal_key(right["unseal_key"])
        assert run.end() == 0


def test_a_pid_file_that_is_a_device_stays_one(tmp_path):
    """Users who want no PID file may set it to ``/dev/null``."""
    pipe = tmp_path / "pid"
    os.mkfifo(pipe)
    pipe.chmod(0o622)
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    with pid_file(ServerConfig(pid_file=str(pipe))):
        assert os.read(reader, 100) == f"{os.getpid()}\n".encode()
    os.close(reader)
    assert (pipe.is_fifo(), stat.S_IMODE(pipe.stat().st_mode)) == (True, 0o622)


def test_a_configured_server_starts_sealed(start, tmp_path):
    pid_file = tmp_path / "caveau.pid"
    extra = f'pid_file = "{pid_file}"\npid_file_mode = "0600"\ndisable_sealwrap = true\nlog_level = "debug"'
    run = start(config(tmp_path / "server.hcl", extra)).started()
    status, body, headers = get(port_of(run), "/v1/sys/seal-status")
    assert (status, body["initialized"], body["sealed"]) == (200, False, True)
    assert headers["Server"] == "Caveau"
    assert pid_file.read_text() == f"{run.process.pid}\n"
    assert stat.S_IMODE(pid_file.stat().st_mode) == 0o600
    assert "server.hcl:8: disable_sealwrap: seal wrapping is not supported" in run.log
    assert "Storage: sqlite" in run.out
    assert "Root Token" not in run.out
    assert run.end() == 0
    assert not pid_file.exists()


def test_sighup_reloads_certificates_level_headers_and_log_file(start, tmp_path, authority):
    pair = authority.issue("server")
    log_file = tmp_path / "caveau.log"
    listener = f'tls_cert_file = "{pair.cert}"\n tls_key_file = "{pair.key}"'
    extra = f'log_file = "{log_file}"'
    run = start(config(tmp_path / "server.hcl", extra, listener), "-log-level=error").started()
    port = port_of(run)
    context = ssl.create_default_context(cafile=str(authority.pem))

    def serial() -> int:
        with (
            socket.create_connection(("127.0.0.1", port)) as raw,
            context.wrap_socket(raw, server_hostname="localhost") as wrapped,
        ):
            return int(wrapped.getpeercert()["serialNumber"], 16)

    def reload() -> None:
        before = run.out.count("reload triggered")
        run.process.send_signal(signal.SIGHUP)
        run.wait_for(lambda: run.out.count("reload triggered") > before)

    assert serial() == pair.serial
    fresh = authority.issue("server")
    headers = listener + '\n custom_response_headers { "default" = { "X-Test" = "yes" } }'
    config(tmp_path / "server.hcl", extra + '\nlog_level = "trace"\nlog_requests_level = "info"', headers)
    log_file.rename(tmp_path / "moved.log")
    reload()
    run.wait_for(lambda: get(port, "/v1/sys/seal-status", context=context)[2].get("X-Test") == "yes")
    assert serial() == fresh.serial
    run.wait_for(lambda: "completed_request: " in run.log)
    run.wait_for(lambda: "[INFO]  process: reloaded" in run.log)  # The level in the file overrides -log-level=error.
    assert log_file.exists()
    pair.cert.write_text("rubbish")
    (tmp_path / "server.hcl").write_text("mistake = 1")
    reload()
    run.wait_for(lambda: "the old certificates stay in use" in run.log)
    assert 'unknown directive "mistake"' in run.log
    run.wait_for(lambda: run.log.count("[INFO]  process: reloaded") == 2)
    assert get(port, "/v1/sys/seal-status", context=context)[2]["X-Test"] == "yes"
    # The file is written after the console.
    run.wait_for(lambda: "the old certificates stay in use" in log_file.read_text())
    assert serial() == fresh.serial
    assert run.end() == 0


def test_sighup_reenables_unauthenticated_generate_root(start, tmp_path):
    """The operators have lost every token, and the server requires one to generate a root token."""
    file = tmp_path / "server.hcl"
    run = start(config(file)).started()
    port = port_of(run)

    def put(path: str, **body: Any) -> dict:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as conn:
            conn.request("PUT", f"/v1/sys/{path}", json.dumps(body))
            return json.loads(conn.getresponse().read())

    [key] = put("init", secret_shares=1, secret_threshold=1)["keys"]
    put("unseal", key=key)
    assert put("generate-root/attempt")["errors"][0] == "permission denied"
    config(file, 'enable_unauthenticated_access = ["generate-root"]')
    run.process.send_signal(signal.SIGHUP)
    run.wait_for(lambda: get(port, "/v1/sys/generate-root/attempt")[0] == 200)
    attempt = put("generate-root/attempt")
    generated = put("generate-root/update", key=key, nonce=attempt["nonce"])
    token = put("decode-token", encoded_token=generated["encoded_token"], otp=attempt["otp"])["data"]["token"]
    assert get(port, "/v1/auth/token/lookup-self", token)[1]["data"]["policies"] == ["root"]
    assert get(port, "/v1/sys/rekey/init")[0] == 403
    assert run.end() == 0


def test_sighup_begins_to_get_certificates_by_acme(start, tmp_path, authority):
    pair, file = authority.issue("server"), tmp_path / "server.hcl"
    run = start(config(file, "", f'tls_cert_file = "{pair.cert}"\n tls_key_file = "{pair.key}"')).started()
    acme = 'tls_acme_domains = ["localhost"]\n tls_acme_ca_directory = "pki"'
    config(file, "", f'{acme}\n tls_acme_cache_path = "{tmp_path}/certificates"')
    run.process.send_signal(signal.SIGHUP)
    run.wait_for(lambda: ", will retry: the server is sealed" in run.log)
    assert "the old certificates stay in use" not in run.log
    assert run.end() == 0


def test_sighup_while_the_server_starts(start, tmp_path):
    run = start(config(tmp_path / "server.hcl", f'pid_file = "{tmp_path}/pid"'))
    run.wait_for((tmp_path / "pid").exists)
    run.process.send_signal(signal.SIGHUP)
    run.wait_for(lambda: "[INFO]  process: reloaded" in run.log)
    assert run.end() == 0


def test_a_reload_with_an_audit_device_that_cannot_be_created_changes_nothing(start, tmp_path):
    file = tmp_path / "more.hcl"
    file.write_text("")
    run = start(*DEV, f"-config={file}").started()
    main = f'audit "file" "main" {{\n options {{\n file_path = "{tmp_path}/audit.log"\n }}\n}}\n'
    for number, text in enumerate((main, main + 'audit "file" "more" {}'), 1):
        file.write_text(text)
        run.process.send_signal(signal.SIGHUP)
        run.wait_for(lambda number=number: run.log.count("[INFO]  process: reloaded") == number)
        status, response, _ = get(port_of(run), "/v1/sys/audit", "root")
        assert (status, [*response["data"]]) == (200, ["main/"])
    assert "file_path is required" in run.log
    assert run.end() == 0


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP])
def test_signals_before_the_configuration_is_read(start, tmp_path, number):
    config(tmp_path / "server.hcl")
    text, pipe = (tmp_path / "server.hcl").read_text(), tmp_path / "pipe.hcl"
    os.mkfifo(pipe)
    run = start(f"-config={pipe}")
    with pipe.open("w") as writer:  # This blocks until the server has opened the pipe too.
        run.process.send_signal(number)
        writer.write(text)
    if number == signal.SIGHUP:
        run.wait_for(lambda: "reload triggered" in run.out)
        pipe.write_text(text)
        run.wait_for(lambda: "[INFO]  process: reloaded" in run.log)
        assert run.end() == 0
    else:
        assert run.process.wait(60) == 0
        assert (run.out, run.log) == ("", "")


@pytest.mark.parametrize("full", [True, False])
def test_the_server_works_while_its_output_cannot_be_written(start, tmp_path, full):
    """Either the disk with the output is full, or the process that read the output has exited."""
    reader, writer = os.pipe()
    os.close(reader)
    if full:
        os.close(writer)
        writer = os.open("/dev/full", os.O_WRONLY)
    run = start(config(tmp_path / "server.hcl"), stdout=writer)
    os.close(writer)
    run.wait_for(lambda: "this server is not initialized" in run.log)
    run.process.send_signal(signal.SIGHUP)
    run.wait_for(lambda: "[INFO]  process: reloaded" in run.log)
    assert run.end() == 0


def test_systemd_learns_the_state_of_the_server(start, tmp_path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as supervisor:
        supervisor.bind(str(tmp_path / "notify"))
        supervisor.settimeout(120)
        run = start(*DEV, environ={"NOTIFY_SOCKET": str(tmp_path / "notify")})
        while (message := supervisor.recv(100)) != b"READY=1":
            assert message.startswith(b"EXTEND_TIMEOUT_USEC=")  # on a slow machine
        run.started()
        run.process.send_signal(signal.SIGHUP)
        assert supervisor.recv(100).startswith(b"RELOADING=1\nMONOTONIC_USEC=")
        assert supervisor.recv(100) == b"READY=1"
        assert run.end() == 0
        assert supervisor.recv(100) == b"STOPPING=1"


@pytest.fixture
def fail(capsys, monkeypatch, tmp_path):
    """Yield a function that runs the command in this process, expects exit code 1, and returns its standard error."""
    root, level = logging.getLogger(), logging.getLogger("caveau").level
    handlers, raises, interval = list(root.handlers), logging.raiseExceptions, sys.getswitchinterval()
    monkeypatch.chdir(tmp_path)
    for name in [name for name in os.environ if name.startswith(("BAO_", "VAULT_"))]:
        monkeypatch.delenv(name)

    def fail(*arguments: str) -> str:
        assert main(["server", *arguments]) == 1
        stderr = capsys.readouterr().err
        assert "Traceback" not in stderr
        return stderr

    yield fail
    for handler in [candidate for candidate in root.handlers if candidate not in handlers]:
        root.removeHandler(handler)
        handler.close()
    logging.getLogger("caveau").setLevel(level)
    logging.raiseExceptions = raises
    sys.setswitchinterval(interval)
    gc.enable()  # The server disables garbage collection during startup.


@pytest.mark.advisory("GHSA-34fc-gh42-pj53")
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "Must specify at least one config path using -config"),
        (["-config=missing.hcl"], "missing.hcl: no such file"),
        (["-dev-tls-san=x"], "-dev-tls-san needs -dev"),
        (["-recovery"], "-recovery: recovery mode is not available"),
        (["-dev", "-dev-ha"], "-dev-ha: use -dev-three-node"),
        (["-dev-three-node", "-dev-skip-init"], "-dev-three-node cannot be combined with"),
        (["-dev", "-dev-plugin-dir=x"], "-dev-plugin-dir: x is not a directory"),
        (["-dev", "-log-level=loud"], "-log-level: must be one of trace, debug, info, warn, error"),
        (["-dev", "-log-rotate-duration=soon"], "-log-rotate-duration: invalid duration 'soon'"),
        (["-dev", "-dev-listen-address=a:b:c"], "'a:b:c' is not a valid address"),
        (["-dev", "surplus"], "Too many arguments (expected 0, got 1)"),
    ],
)
def test_wrong_arguments_end_with_a_message_and_exit_code_1(fail, arguments, message):
    assert message in fail(*arguments)


def test_flags_without_effect_do_not_prevent_a_start(fail):
    stderr = fail("-experiment=events.alpha1", "-pprof-dump-dir=/tmp", "-config=missing.hcl")
    assert "-experiment has no effect" in stderr
    assert "-pprof-dump-dir has no effect" in stderr
    assert "missing.hcl: no such file" in stderr


TCP = 'listener "tcp" {\n address = "127.0.0.1:0"\n tls_disable = 1\n}\n'


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('storage "consul" {}', 'server.hcl:5: storage "consul" is not installed; available types: inmem'),
        ('storage "inmem" {}\nseal "pkcs12" {}', 'server.hcl:6: seal "pkcs12" is not installed; available types: '),
        ('storage "sqlite" {}', 'server.hcl:5: storage "sqlite" requires path'),
        ('storage "sqlite" { path = "server.hcl/x" }', "Error: "),
        ('storage "inmem" {}\nlog_file = "/proc/nowhere/x"', "log_file: /proc/nowhere/x cannot be written"),
        ('storage "inmem" {}\npid_file = "/proc/nowhere/x"', "pid_file: /proc/nowhere/x cannot be written"),
    ],
)
def test_a_server_that_cannot_start_says_why(fail, tmp_path, text, message):
    (tmp_path / "server.hcl").write_text(TCP + text)
    assert message in fail("-config=server.hcl")


@pytest.mark.parametrize("kind", ["sqlite", "raft"])
def test_a_partially_migrated_store_is_rejected(fail, tmp_path, kind):
    store = make_store(StorageConfig(type=kind, options={"path": str(tmp_path / "data")}))

    async def half() -> None:
        await store.open()
        if kind == "raft":
            await store.bootstrap("127.0.0.1:8201")
        await store.commit({MARKER_KEY: b"{}"})
        await store.close()

    asyncio.run(half())
    (tmp_path / "server.hcl").write_text(f'{TCP}storage "{kind}" {{ path = "{tmp_path}/data" }}')
    assert "Error: this storage backend is part of an unfinished storage migration" in fail("-config=server.hcl")


def test_an_address_in_use_is_reported(fail):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        stderr = fail("-dev", f"-dev-listen-address={address}")
    assert f"-dev-listen-address: cannot listen on {address}: address already in use" in stderr


def test_dev_persist_spares_the_store_of_a_server_that_is_just_starting(fail, tmp_path):
    for name in ("caveau.db", "dev-init-begun"):
        (tmp_path / name).touch()
    with socket.create_server(("127.0.0.1", 0)) as first:
        address = f"127.0.0.1:{first.getsockname()[1]}"
        assert "address already in use" in fail(f"-dev-persist={tmp_path}", f"-dev-listen-address={address}")
    assert (tmp_path / "caveau.db").exists()


def test_dev_persist_brings_its_own_store(fail, tmp_path):
    (tmp_path / "server.hcl").write_text('storage "inmem" {}')
    assert "server.hcl:1: -dev-persist cannot be combined with a storage block" in fail(
        "-dev-persist=kept", "-config=server.hcl"
    )
    assert not (tmp_path / "kept").exists()


def test_a_directory_that_does_not_fit_dev_persist(fail, tmp_path):
    flags = (f"-dev-persist={tmp_path}/kept", "-dev-listen-address=127.0.0.1:0")
    keys = tmp_path / "kept" / "dev-keys.json"
    keys.parent.mkdir()
    keys.write_text('{"unseal_key": "AAAA", "root_token": "hvs.one"}')
    keys.chmod(0o644)
    assert "chmod 600" in fail(*flags)
    keys.chmod(0o600)
    stderr = fail(*flags, "-dev-root-token-id=other")
    assert "was created with another root token" in stderr
    assert "hvs.one" not in stderr
    keys.write_text("[")
    assert "damaged or not readable" in fail(*flags)


def test_in_flight_requests_complete_before_shutdown(start):
    run = start(*DEV).started()
    with socket.create_connection(("127.0.0.1", port_of(run))) as client:
        body = b'{"data":{"a":"b"}}'
        head = (
            f"POST /v1/secret/data/x HTTP/1.1\r\nHost: h\r\nX-Vault-Token: root\r\nContent-Length: {len(body)}\r\n\r\n"
        )
        client.sendall(head.encode() + body[:5])
        # Send a complete request after the partial one. Once it returns, the server has read both.
        assert get(port_of(run), "/v1/sys/seal-status")[0] == 200
        run.process.send_signal(signal.SIGTERM)
        run.wait_for(lambda: "shutdown triggered" in run.out)
        client.sendall(body[5:])
        assert client.recv(1000).startswith(b"HTTP/1.1 200")
    assert run.process.wait(120) == 0
