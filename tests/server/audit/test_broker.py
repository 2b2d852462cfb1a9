"""The audit broker manages devices, and lets no response through that has not been logged."""

import asyncio
import json
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import orjson
import pytest
from caveau.common.errors import InvalidRequest, Sealed
from caveau.framework import Response
from caveau.server.access.requests.request import LogicalRequest
from caveau.server.audit import AuditFailed, channel
from caveau.server.audit.devices import ActiveDevice, Entry
from caveau.server.config import AuditConfig
from caveau.server.pipeline import transactions
from caveau.tests.server.audit.conftest import MemoryDevice
from caveau.tests.server.harness import Server
from caveau.tests.support.peers import REFUSING_ADDRESS


def add_device(server: Server, path: str) -> MemoryDevice:
    """Add an in-memory device next to the existing devices, and return it."""
    broker, device = server.core.audit, MemoryDevice()
    formatter = next(iter(broker.devices.values())).formatter
    entry = next(iter(broker.devices.values())).entry
    broker.devices[path] = ActiveDevice(entry, formatter, channel.Channel(path, device, server.core.metrics))
    return device


@pytest.fixture
async def only(audited):
    """Yield a server and the in-memory device that is its only audit device."""
    await audited.enable()
    device = add_device(audited.server, "ours/")
    discarded = audited.server.core.audit.devices.pop("file/")
    await discarded.channel.close()
    yield audited.server, device
    device.gate.set()


def read_entries(path: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in path.read_text().splitlines()]


async def test_hashing_many_values_does_not_block_the_event_loop(audited, step_limit):
    await audited.server.call("update", "sys/mounts/kv", {"type": "kv"})
    await audited.enable()
    data = {str(number): f"v{number}" for number in range(40_000)}
    async with step_limit(calls=250_000):
        await audited.server.call("update", "kv/a", data)
        await audited.server.call("read", "kv/a")
    hashed = (await audited.server.call("update", "sys/audit-hash/file", {"input": "v39999"})).data["hash"]
    recorded = [entry for entry in audited.entries() if entry["request"]["path"] == "kv/a"]
    assert [entry["type"] for entry in recorded] == ["request", "response"] * 2
    assert recorded[0]["request"]["data"]["39999"] == recorded[3]["response"]["data"]["39999"] == hashed


async def test_device_lifecycle(audited, tmp_path):
    server, file = audited.server, tmp_path / "audit.log"
    options = {"file_path": str(file), "elide_list_responses": "true"}
    await server.call("update", "sys/audit/file", {"type": "file", "options": options})
    devices = (await server.call("read", "sys/audit")).data
    assert devices == {
        "file/": {"description": "", "local": False, "path": "file/", "type": "file", "options": options}
    }
    test, enabled, request, response = await asyncio.to_thread(read_entries, file)
    assert test["request"]["path"] == "sys/audit/test"
    assert (enabled["type"], enabled["request"]["path"]) == ("response", "sys/audit/file")
    assert enabled["request"]["data"]["options"]["file_path"].startswith("hmac-sha256:")
    assert enabled["auth"]["policy_results"]["granting_policies"][0]["name"] == "root"
    assert request["request"]["path"] == response["request"]["path"] == "sys/audit"
    with pytest.raises(InvalidRequest, match="path already in use"):
        await audited.enable("file/below")
    hashed = (await server.call("update", "sys/audit-hash/file", {"input": "v"})).data
    await server.seal()
    await server.unseal()
    assert (await server.call("read", "sys/audit")).data == devices
    assert (await server.call("update", "sys/audit-hash/file", {"input": "v"})).data == hashed
    await server.call("delete", "sys/audit/file")
    written = await asyncio.to_thread(read_entries, file)
    await server.call("read", "sys/mounts")
    assert await asyncio.to_thread(read_entries, file) == written
    await server.seal()
    await server.unseal()
    assert (await server.call("read", "sys/audit")).data == {}
    await server.call("delete", "sys/audit/file")


@pytest.mark.advisory("HCSEC-2025-14", "CVE-2025-6000", "CVE-2025-54997", "HCSEC-2026-57", "CVE-2026-93333")
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"type": "file"}, "file_path is required"),
        ({"type": "nosuch"}, 'unknown backend type: "nosuch"'),
        ({"type": "file", "options": {"file_path": "/proc/none/x"}}, "failed test message"),
        ({"type": "file", "options": {"file_path": "x", "mode": "0777"}}, "executable"),
        ({"type": "file", "options": {"file_path": "x", "mode": "zz"}}, "octal"),
        ({"type": "file", "options": {"file_path": "x", "log_raw": "zz"}}, "log_raw must be true or false"),
        ({"type": "file", "options": {"file_path": "x", "prefix": "zz"}}, "prefixing is not allowed"),
        ({"type": "file", "options": {"file_path": "x", "format": "xml"}}, "unknown format type"),
        ({"type": "file", "options": {"file_path": "x", "filter": "nosuch == x"}}, "not a selector"),
        ({"type": "file", "options": {"file_path": "x", "exclude": "{}"}}, "exclude must be"),
        ({"type": "socket"}, "address is required"),
        ({"type": "socket", "options": {"address": "nowhere"}}, "HOST:PORT"),
        ({"type": "socket", "options": {"address": "localhost:" + "9" * 5000}}, "HOST:PORT"),
        ({"type": "socket", "options": {"address": REFUSING_ADDRESS}}, "Connection refused"),
        ({"type": "socket", "options": {"address": "a:1", "socket_type": "x"}}, "unsupported socket_type"),
        ({"type": "socket", "options": {"address": "a:1", "write_timeout": "0"}}, "write_timeout"),
        ({"type": "syslog", "options": {"facility": "x"}}, "unknown facility"),
        ({"type": "syslog", "options": {"address": "/nonexistent"}}, "failed test message"),
        ({"type": "http"}, "uri is required"),
        ({"type": "http", "options": {"uri": "ftp://x"}}, "uri must have the form"),
        ({"type": "http", "options": {"uri": "http://x", "headers": "x"}}, "headers must be"),
        ({"type": "http", "options": {"uri": "http://x", "format": "jsonx"}}, "send JSON"),
    ],
)  # fmt: skip
async def test_invalid_devices_cannot_be_enabled(audited, options, message):
    with pytest.raises(InvalidRequest, match=message):
        await audited.server.call("update", "sys/audit/x", options)
    assert audited.server.core.audit.devices == {}


async def test_unknown_options_of_a_device_are_ignored_with_a_warning(audited, tmp_path, caplog):
    options = {"file_path": str(tmp_path / "log"), "format": "JSON", "lograw": "true"}
    response = await audited.server.call("update", "sys/audit/x", {"type": "file", "options": options})
    assert response.warnings == ["The audit device ignored these unrecognized options: lograw"]
    assert "unknown options, which are ignored: lograw" in caplog.text
    await audited.server.call("read", "sys/mounts")
    assert (await asyncio.to_thread(read_entries, tmp_path / "log"))[-1]["type"] == "response"


async def test_enabling_through_the_api_can_be_forbidden(tmp_path):
    server = await Server(unsafe_allow_api_audit_creation=False).start()
    with pytest.raises(InvalidRequest, match="declarative"):
        await server.call("update", "sys/audit/x", {"type": "file", "options": {"file_path": str(tmp_path / "x")}})


async def test_a_declared_device(tmp_path):
    def device_config(name: str) -> AuditConfig:
        return AuditConfig(type="file", path="main", description="d", options={"file_path": str(tmp_path / name)})

    server = await Server(audits=(device_config("a"),)).start()
    assert (await server.call("read", "sys/audit")).data["main/"]["description"] == "d"
    salt = server.core.audit.devices["main/"].entry.salt
    with pytest.raises(InvalidRequest, match="configuration-managed"):
        await server.call("delete", "sys/audit/main")
    await server.core.audit.reload(replace(server.core.config, audits=(device_config("b"),)), server.tenant)
    await server.call("read", "sys/mounts")
    assert len(await asyncio.to_thread(read_entries, tmp_path / "b")) == 2
    assert server.core.audit.devices["main/"].entry.salt == salt
    await server.core.audit.reload(replace(server.core.config, audits=()), server.tenant)
    assert (await server.call("read", "sys/audit")).data == {}
    await server.seal()


async def test_missing_certificates_prevent_unsealing_only_if_there_is_no_other_device(audited, tmp_path):
    server = audited.server
    broken = Entry("gone/", "http", options={"uri": "https://collector", "tls_ca_file": str(tmp_path / "gone")})

    async def store_entry(txn):
        txn.put(broken.key, orjson.dumps(broken))

    async def restart():
        await server.seal()
        await server.unseal()

    await audited.enable()
    await server.tenant.store.run(store_entry)
    await restart()
    assert set((await server.call("read", "sys/audit")).data) == {"file/", "gone/"}
    failing = (await server.call("read", "sys/health")).data["audit_failing"]
    assert failing == {"gone/": "tls_ca_file has no valid certificates"}
    await server.call("delete", "sys/audit/gone")
    assert "audit_failing" not in (await server.call("read", "sys/health")).data
    await server.call("delete", "sys/audit/file")
    await restart()
    await server.tenant.store.run(store_entry)
    with pytest.raises(AuditFailed, match="gone/: tls_ca_file has no valid certificates"):
        await restart()


async def test_a_standby_without_the_certificates_of_a_device(audited, tmp_path, authority):
    """A standby follows the active node, which enables and disables the device."""
    server, certificates = audited.server, tmp_path / "trusted.pem"
    remote = Entry("far/", "http", options={"uri": "https://collector", "tls_ca_file": str(certificates)})
    broker = server.core.audit

    async def enable(txn):
        txn.put(remote.key, orjson.dumps(remote))

    async def disable(txn):
        txn.delete(remote.key)

    await server.tenant.store.run(enable)
    await broker.sync(server.tenant.store, active=server.tenant.namespaces.active)
    assert broker.failures() == {"far/": "tls_ca_file has no valid certificates"}
    with pytest.raises(AuditFailed, match="tls_ca_file has no valid certificates"):
        await server.call("read", "sys/mounts")
    await asyncio.to_thread(shutil.copy, authority.pem, certificates)
    await broker.reload(server.core.config, server.tenant)
    assert broker.failures() == {}
    await asyncio.to_thread(certificates.unlink)
    await server.tenant.store.run(disable)
    await broker.sync(server.tenant.store, active=server.tenant.namespaces.active)
    await server.call("read", "sys/mounts")


async def test_requests_fail_if_no_device_records_them(only):
    server, device = only
    await server.call("update", "kv-v1/a", {"k": "v"})
    device.error = OSError(28, "No space left on device")
    with pytest.raises(AuditFailed, match=r"ours/ \(No space left on device\)"):
        await server.call("read", "kv-v1/a")
    assert (await server.call("read", "sys/health")).data["audit_failing"] == {"ours/": "No space left on device"}
    with pytest.raises(AuditFailed):
        await server.call("update", "kv-v1/a", {"k": "changed"})
    with pytest.raises(AuditFailed):
        await server.call("read", "nosuch/path")
    device.error = None
    assert orjson.dumps((await server.call("read", "kv-v1/a")).data) == b'{"k":"v"}'  # The write was not applied.
    assert "audit_failing" not in (await server.call("read", "sys/health")).data


async def test_one_working_device_is_enough(only):
    server, device = only
    other = add_device(server, "other/")
    device.error = OSError("broken")
    await server.call("read", "sys/mounts")
    device_channel = server.core.audit.devices["ours/"].channel
    async with asyncio.timeout(20):  # Requests do not wait for one device once another has logged them.
        while device_channel.lost < 2:  # noqa: ASYNC110
            await asyncio.sleep(0)
    assert device_channel.lost == 2
    device.error, other.error = None, OSError("broken too")
    await server.call("read", "sys/mounts")
    device.error = OSError("broken")
    with pytest.raises(AuditFailed, match=r"ours/ \(broken\), other/ \(broken too\)"):
        await server.call("read", "sys/mounts")


async def test_a_hung_device_times_out(only, monkeypatch):
    monkeypatch.setattr(channel, "WRITE_TIMEOUT_SECONDS", 0.1)
    server, device = only
    device.gate.clear()
    with pytest.raises(AuditFailed, match=r"timed out after 0.1 seconds"):
        await server.call("read", "sys/mounts")
    monkeypatch.setattr(channel, "WRITE_TIMEOUT_SECONDS", 300)
    async with asyncio.timeout(20):  # Requests no longer wait for the hung device.
        with pytest.raises(AuditFailed):
            await server.call("read", "sys/mounts")
        other = add_device(server, "other/")
        await server.call("read", "sys/mounts")
    assert len(other.written) == 2
    device.gate.set()
    device_channel = server.core.audit.devices["ours/"].channel
    await device_channel.run_on_thread(lambda: None)  # This is queued behind the write that hung.
    assert server.core.audit.failures() == {}
    written = len(device.written)
    await server.call("read", "sys/mounts")
    await device_channel.run_on_thread(lambda: None)
    assert len(device.written) == written + 2


async def test_a_write_is_not_begun_before_its_request_is_recorded(only):
    server, device = only
    device.gate.clear()
    write = asyncio.create_task(server.call("update", "kv-v1/new", {"k": "v"}))
    for _ in range(50):
        await asyncio.sleep(0)
    assert not [key for key, raw in (await server.plain()).items() if key.endswith("/new")]
    device.gate.set()
    await write
    assert [key for key, raw in (await server.plain()).items() if key.endswith("/new")]


async def test_changes_fail_if_no_device_records_them_but_sealing_works(only):
    server, device = only
    token = await server.token(["default"])
    device.error = OSError("broken")
    for path, data in (("sys/leases/revoke-prefix/auth/token", {}), ("sys/loggers", {"level": "trace"})):
        with pytest.raises(AuditFailed):
            await server.call("update", path, data)
    device.error = None
    assert await server.alive(token)
    assert "trace" not in (await server.call("read", "sys/loggers")).data.values()
    device.error = OSError("broken")
    await server.call("update", "sys/seal")
    assert server.core.sealed


async def test_concurrent_entries_are_batched(only):
    server, device = only
    before = device.batches
    await asyncio.gather(*(server.call("read", "sys/mounts") for _ in range(20)))
    assert len(device.written) >= 40
    assert device.batches - before <= 4


async def test_health_checks_are_not_recorded(only):
    server, device = only
    await server.call("read", "sys/health", token="")
    await server.call("read", "sys/seal-status", token="")
    assert device.written == []


async def test_a_cancelled_request_is_recorded(only):
    server, device = only
    device.gate.clear()
    task = asyncio.create_task(server.call("update", "kv-v1/a", {"k": "v"}))
    for _ in range(20):
        await asyncio.sleep(0)
    task.cancel()
    device.gate.set()
    with pytest.raises(asyncio.CancelledError):
        await task
    await server.call("read", "sys/mounts")
    assert b'"path":"kv-v1/a"' in device.written[0]


async def test_a_write_that_is_cancelled_during_its_commit_gets_a_response_entry(audited, monkeypatch):
    real, committed = transactions._run_with_retries, asyncio.Event()

    async def commit_and_hang(call, attempt):
        await real(call, attempt)
        committed.set()
        await asyncio.Event().wait()

    server = audited.server
    await server.call("update", "sys/mounts/kv", {"type": "kv"})
    await server.call("update", "kv/a", {"k": "v"})
    await audited.enable()
    with monkeypatch.context() as patch:
        patch.setattr(transactions, "_run_with_retries", commit_and_hang)
        move = asyncio.create_task(server.call("update", "sys/move", {"from": "kv/a", "to": "kv/b"}))
        await committed.wait()
        move.cancel()
        with pytest.raises(asyncio.CancelledError):
            await move
    assert (await server.call("list", "kv/")).data == {"keys": ["b"]}
    request, response = (entry for entry in audited.entries() if entry["request"]["path"] == "sys/move")
    assert (request["type"], response["type"]) == ("request", "response")
    assert "may or may not have been stored" in response["error"]


async def test_a_request_is_recorded_even_if_its_response_cannot_be(audited):
    await audited.enable()

    async def handler(request):
        return Response(data={"value": object()})

    with pytest.raises(TypeError, match="cannot be serialized as JSON"):
        await audited.server.core.audit.record(handler, audited.server.tenant, LogicalRequest("1", "read", "odd/value"))
    await audited.server.call("read", "sys/mounts")  # This request's entries are written after the earlier ones.
    assert [entry["type"] for entry in audited.entries() if entry["request"]["path"] == "odd/value"] == ["request"]


async def test_requests_fail_once_the_devices_are_closed(only):
    server, device = only
    device.gate.clear()
    read = asyncio.create_task(server.call("read", "sys/mounts"))
    for _ in range(20):
        await asyncio.sleep(0)
    server.core.audit.closed = True
    device.gate.set()
    await read  # Both entries were already in flight.
    with pytest.raises(Sealed):
        await server.call("read", "sys/mounts")
    server.core.audit.closed = False


async def test_sealing_is_recorded_and_succeeds(audited):
    await audited.enable()
    await audited.server.call("update", "sys/seal")
    assert audited.entries()[-1]["request"]["path"] == "sys/seal"
    assert audited.server.core.sealed


@pytest.mark.advisory("HCSEC-2024-18", "CVE-2024-8365")
async def test_the_token_s_header_is_never_shown(audited):
    await audited.enable()
    await audited.server.call("update", "sys/config/auditing/request-headers/X-Vault-Token", {"hmac": False})
    await audited.server.call("read", "sys/mounts", headers={"x-vault-token": audited.server.root})
    assert audited.server.root not in audited.text()


async def test_each_device_is_timed(only):
    server, _ = only
    await server.call("read", "sys/mounts")
    timings = {timing.key.name: timing.count for timing in server.core.metrics.all_timings()}
    assert timings["audit.ours-.log_request"] == timings["audit.ours-.log_response"] == 1
    assert timings["audit.log_request"] == 1
    assert timings["audit.log_response"] == 2  # One of them is the response to enabling the first device.


@pytest.mark.advisory("GHSA-q74w-hv5x-6hxf")
@pytest.mark.parametrize(("start", "settings"), [
    ("generate-root/attempt", {}), ("rekey/init", {"secret_shares": 1, "secret_threshold": 1}),
])  # fmt: skip
async def test_a_root_token_or_new_shares_are_returned_only_if_the_response_is_recorded(only, start, settings):
    server, device = only
    nonce, write = (await server.call("update", f"sys/{start}", settings)).data["nonce"], device.write

    def write_only_requests(entries):
        if any(json.loads(entry)["type"] == "response" for entry in entries):
            raise OSError("broken")
        write(entries)

    device.write = write_only_requests
    with pytest.raises(AuditFailed):
        await server.call("update", f"sys/{start.partition('/')[0]}/update", {"key": server.keys[0], "nonce": nonce})
