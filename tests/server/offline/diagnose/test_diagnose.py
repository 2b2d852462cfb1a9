"""``operator diagnose`` finds configuration problems before a server starts."""

import asyncio
import errno
import os
import resource
import shutil
import socket
import sys
from collections import namedtuple
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from caveau.server.config import ListenerConfig
from caveau.server.offline.diagnose import certificates, run, storage
from caveau.server.offline.diagnose.report import Check
from caveau.server.process.dev.certificates import write_certificates
from caveau.server.process.dev.dev import CERT_FILE, KEY_FILE
from caveau.storage.sqlite.store import SqliteStore


@pytest.fixture(scope="module")
def tls(tmp_path_factory) -> Path:
    directory = tmp_path_factory.mktemp("tls")
    write_certificates(directory, "127.0.0.1:1", ())
    (directory / KEY_FILE).chmod(0o600)
    return directory


@pytest.fixture(autouse=True)
def tolerate_slow_disk(monkeypatch):
    """Raise the slow-disk threshold, because a disk that is shared with other tests is sometimes slow."""
    monkeypatch.setattr(storage, "_SLOW_SECONDS", 60.0)


@pytest.fixture
def data(tmp_path) -> Path:
    directory = tmp_path / "data"
    directory.mkdir(mode=0o700)
    return directory


@pytest.fixture
def diagnosed(tmp_path, tls, data):
    def diagnose(*, text: str = "", listener: str = "", port: int = 0, skip=(), kind="sqlite", path=data) -> Check:
        file = tmp_path / "server.hcl"
        listener = listener or f'tls_cert_file = "{tls / CERT_FILE}"\n tls_key_file = "{tls / KEY_FILE}"'
        file.write_text(
            f'storage "{kind}" {{ path = "{path}" }}\n'
            f'listener "tcp" {{\n address = "127.0.0.1:{port}"\n {listener}\n}}\n'
            f'api_addr = "https://vault.example:8200"\n{text}\n'
        )
        return run([str(file)], skip)

    return diagnose


def find_checks(report: Check, name: str) -> list[Check]:
    """Return all checks with this name in the tree under ``report``."""
    return [check for _, check in report.walk() if check.name == name]


def test_a_valid_configuration_passes(diagnosed):
    report = diagnosed()
    assert [(check.name, check.message) for _, check in report.walk() if check.status in ("warn", "error")] == []
    assert report.worst == "ok"
    assert find_checks(report, "Check Autounseal Encryption")[0].status == "skipped"


def test_all_errors_of_the_configuration_are_reported(diagnosed):
    report = diagnosed(text='cache_size = "x"\nlog_level = "loud"')
    problems = [check.message for check in find_checks(report, "Check Configuration Syntax")]
    assert len(problems) == 2
    assert report.worst == "error"
    assert [check.name for check in report.children] == ["Check Operating System", "Parse Configuration"]


def test_settings_without_effect_are_warned_of(diagnosed):
    report = diagnosed(text='telemetry {\n statsd_address = "127.0.0.1:8125"\n}')
    (warning,) = find_checks(report, "Check Directive")
    assert "statsd_address" in warning.message
    assert "pushing metrics is not supported" in warning.message
    assert report.worst == "warn"


def test_an_address_that_is_taken(diagnosed):
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        report = diagnosed(port=port)
        (attempt,) = find_checks(report, "Create Listeners")
        assert (attempt.status, "address already in use" in attempt.message) == ("error", True)
        assert attempt.advice == "If the server is already running, use -skip=listener."
        skipped = diagnosed(port=port, skip=["listener"])
    assert skipped.worst == "ok"
    assert find_checks(skipped, "Start Listeners")[0].status == "skipped"


def test_a_cluster_address_that_is_taken(diagnosed):
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = f'tls_disable = true\n cluster_address = "127.0.0.1:{other.getsockname()[1]}"'
        (attempt,) = find_checks(diagnosed(kind="raft", listener=taken), "Create Cluster Listeners")
    assert (attempt.status, "address already in use" in attempt.message) == ("error", True)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('audit "file" "log" {\n options = { mode = "0600" }\n}', "file_path is required"),
        ('pid_file = "/nope/pid"', "pid_file: /nope/pid cannot be written: No such file or directory"),
        ('log_file = "/dev/null/"', "log_file: /dev/null/ cannot be written: Not a directory"),
        ('log_file = "/dev/null/a/b.log"', "log_file: /dev/null/a/b.log cannot be written: Not a directory"),
        ('pid_file = "/dev"', "pid_file: /dev cannot be written: Is a directory"),
        ('seal "static" "old" {\n disabled = true\n}', "current_key_id"),
    ],
)
def test_other_errors_that_prevent_a_start_are_found(diagnosed, text, message):
    errors = [check.message for _, check in diagnosed(text=text).walk() if check.status == "error"]
    assert len(errors) == 1
    assert message in errors[0]


def test_directories_that_this_user_may_not_enter(diagnosed, data, monkeypatch):
    real = Path.stat

    def stat(path, **options):
        if data in path.parents:
            raise PermissionError(errno.EACCES, "Permission denied", str(path))
        return real(path, **options)

    monkeypatch.setattr(Path, "stat", stat)
    report = diagnosed(path=data / "closed", text=f'log_file = "{data}/a.log"')
    errors = [check.message for _, check in report.walk() if check.status == "error"]
    denied = "Permission denied"
    assert errors == [f"{data}/closed: {denied}", f"log_file: {data}/a.log cannot be written: {denied}"]


def test_log_files_are_not_created(diagnosed, tmp_path):
    text = f'log_file = "{tmp_path}/logs/new/"\npid_file = "{tmp_path}/pid"'
    assert diagnosed(text=text).worst == "ok"
    assert not (tmp_path / "logs").exists()
    assert not (tmp_path / "pid").exists()


def test_the_plugin_directory(diagnosed, tmp_path):
    report = diagnosed(text=f'plugin_directory = "{tmp_path}/none"')
    (checked,) = find_checks(report, "Check Plugins")
    assert (checked.status, "No such file" in checked.message) == ("warn", True)
    assert diagnosed(text=f'plugin_directory = "{tmp_path}"').worst == "ok"


def test_no_tls(diagnosed):
    report = diagnosed(listener="tls_disable = true")
    assert "TLS is disabled" in find_checks(report, "Check Listener TLS")[0].message
    assert report.worst == "warn"


def test_a_certificate_that_is_not_there(diagnosed):
    report = diagnosed(listener='tls_cert_file = "/nope.pem"\n tls_key_file = "/nope.key"')
    assert "/nope.pem cannot be read" in find_checks(report, "Check Listener TLS")[0].message
    assert find_checks(report, "Create Listeners") == []  # The listener could not be created without its certificate.


def test_a_certificate_that_the_server_gets_itself(diagnosed, data):
    acme = 'tls_acme_domains = ["localhost"]\n tls_acme_ca_directory = "pki"'
    report = diagnosed(listener=acme)
    assert (report.worst, find_checks(report, "Check Listener TLS")[0].message) == (
        "ok",
        "The server obtains its certificate through ACME when it runs.",
    )
    assert list(data.iterdir()) == []


@pytest.mark.parametrize(
    ("days", "status", "text"), [(0, "ok", "is valid until"), (-2, "error", "not valid before"),
                                 (20_000, "error", "expired on")]
)  # fmt: skip
def test_certificate_validity_period(tls, days, status, text):
    report = Check("Check Listener TLS")
    listener = ListenerConfig(tls_cert_file=str(tls / CERT_FILE), tls_key_file=str(tls / KEY_FILE))
    certificates.check(report, listener, datetime.now(UTC) + timedelta(days=days))
    first = find_checks(report, "Check Validity")[0]
    assert (first.status, text in first.message) == (status, True)


def test_a_certificate_that_expires_soon(tls):
    listener = ListenerConfig(tls_cert_file=str(tls / CERT_FILE), tls_key_file=str(tls / KEY_FILE))
    end = certificates.x509.load_pem_x509_certificate((tls / CERT_FILE).read_bytes()).not_valid_after_utc
    report = Check("Check Listener TLS")
    certificates.check(report, listener, end - timedelta(days=5, hours=1))
    first = find_checks(report, "Check Validity")[0]
    assert (first.status, "expires in 5 days" in first.message) == ("warn", True)


def test_a_key_that_others_can_read(diagnosed, tls):
    (tls / KEY_FILE).chmod(0o644)
    try:
        (report,) = find_checks(diagnosed(), "Check Key Permissions")
    finally:
        (tls / KEY_FILE).chmod(0o600)
    assert report.status == "warn"
    assert report.advice == f"Run: chmod 600 {tls / KEY_FILE}"


def test_a_directory_that_others_can_read(diagnosed, data):
    data.chmod(0o755)
    (report,) = find_checks(diagnosed(), "Check Storage Directory")
    assert (report.status, report.message) == ("warn", "too many permissions: perms are drwxr-xr-x")


def test_a_missing_store_is_not_created(diagnosed, data):
    report = diagnosed()
    assert "The store does not exist yet" in find_checks(report, "Check Storage Access")[0].message
    assert list(data.iterdir()) == []
    data.rmdir()
    assert find_checks(diagnosed(), "Check Storage Directory")[0].status == "warn"
    assert not data.exists()


def test_nothing_is_created_in_a_directory_whose_name_has_a_dot(diagnosed, data):
    directory = data / "v1.0"
    directory.mkdir(mode=0o700)
    report = diagnosed(path=directory)
    assert "The store does not exist yet" in find_checks(report, "Check Storage Access")[0].message
    assert list(directory.iterdir()) == []


def test_the_parent_directory_of_a_database_file_is_not_checked(diagnosed, data):
    data.chmod(0o755)  # Like /var/lib, which other applications need to access.
    file = data / "vault.db"
    assert diagnosed(path=file).worst == "ok"
    asyncio.run(_create_store(file))
    assert diagnosed(path=file).worst == "ok"
    file.chmod(0o644)
    (report,) = find_checks(diagnosed(path=file), "Check Storage Directory")
    assert (report.status, report.advice) == ("warn", f"Run: chmod 600 {file}")


def test_a_store_is_written_and_left_as_it_was(diagnosed, data):
    async def contents():
        store = SqliteStore(data)
        await store.open()
        try:
            return await store.list("")
        finally:
            await store.close()

    assert asyncio.run(contents()) == []
    (report,) = find_checks(diagnosed(), "Check Storage Access")
    assert (report.status, report.message.startswith("A commit took ")) == ("ok", True)
    assert asyncio.run(contents()) == []


def test_a_store_in_use(diagnosed, data):
    async def while_in_use():
        store = SqliteStore(data)
        await store.open()
        try:
            return await asyncio.to_thread(diagnosed)
        finally:
            await store.close()

    (report,) = find_checks(asyncio.run(while_in_use()), "Check Storage Access")
    assert report.status == "error"
    assert report.advice == "The server is running: stop it, or use -skip=storage."
    assert find_checks(diagnosed(skip=["storage"]), "Check Storage")[0].status == "skipped"


def test_limits_of_the_system(diagnosed, monkeypatch):
    usage = namedtuple("usage", "total used free")
    monkeypatch.setattr(resource, "getrlimit", lambda _: (256, 256))
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage(100 << 30, 99 << 30, 1 << 30))
    report = diagnosed()
    assert find_checks(report, "Check Open File Limits")[0].message == "Open file limits are set to 256."
    assert find_checks(report, "Check Disk Usage")[0].message == "/ has 1024 MB left, 1% of the disk."
    assert {check.status for check in find_checks(report, "Check Disk Usage")} == {"warn"}


def test_a_store_of_another_user_is_not_opened(diagnosed, data, monkeypatch):
    asyncio.run(_create_store(data))
    before = sorted(data.iterdir())
    monkeypatch.setattr(os, "geteuid", lambda: 4242)
    (report,) = find_checks(diagnosed(), "Check Storage Access")
    assert (report.status, report.advice) == ("warn", "Run this command as the same user as the server.")
    assert sorted(data.iterdir()) == before


async def _create_store(data: Path) -> None:
    """Create an empty SQLite store at ``data``."""
    store = SqliteStore(data)
    await store.open()
    await store.close()


def test_declarative_configuration_is_checked(diagnosed, tmp_path):
    files = tmp_path / "home.yaml"
    files.write_text("""sys/policies/acl/shop: {policy: 'path "shop" { capabilities = ["read"] }'}""")
    (check,) = find_checks(diagnosed(text=f'apply "{files}" {{}}'), f"Check Files in {files}")
    assert (check.status, check.message) == ("ok", "The files are valid.")
    files.write_text(files.read_text() + "\ntests: {shop: {cannot: {read: shop}}}")
    (check,) = find_checks(diagnosed(text=f'apply "{files}" {{}}'), f"Check Files in {files}")
    assert (check.status, check.message.split(": ")[1]) == ("error", "shop can read shop")


def test_missing_packages_for_traces_are_reported_like_other_errors(diagnosed, monkeypatch):
    monkeypatch.setitem(sys.modules, "opentelemetry.exporter.otlp.proto.http.trace_exporter", None)
    report = diagnosed(text='telemetry {\n otlp_endpoint = "http://127.0.0.1:1"\n}')
    (traces,) = find_checks(report, "Check Traces")
    assert traces.status == "error"
    assert "pip install 'opentelemetry-sdk>=" in traces.message
    assert find_checks(report, "Start Listeners")
