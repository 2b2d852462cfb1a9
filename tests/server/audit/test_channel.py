"""Entries are written inline on the event loop while the disk is fast, and otherwise by the device's thread."""

from __future__ import annotations

import asyncio
import json
import threading

import pytest
from caveau.server.audit import AuditFailed, channel
from caveau.tests.server.audit.conftest import MemoryDevice


class InlineDevice(MemoryDevice):
    """A device that supports inline writes. Each one advances the fake clock ``now`` by ``seconds``."""

    def __init__(self) -> None:
        super().__init__()
        self.now, self.seconds = 1000.0, 0.0
        self.sleeps = True
        self.slept = self.inline_writes = 0
        self.opening = threading.Event()

    def write_at_once(self, entries):
        self.now += self.seconds
        self.slept += self.sleeps and self.seconds > 0
        if self.error:
            raise self.error
        self.inline_writes += 1
        self.written += entries
        return True

    def start_networking(self):
        self.opening.set()
        self.gate.wait(20)


@pytest.fixture
async def quick(audited, monkeypatch):
    """Yield a device with inline writes, which is the server's only audit device."""
    audited.memory = device = InlineDevice()
    monkeypatch.setattr(channel, "perf_counter", lambda: device.now)
    monkeypatch.setattr(channel, "_voluntary_context_switches", lambda: device.slept)
    await audited.enable()
    await audited.server.call("read", "sys/mounts")
    assert (device.inline_writes, device.batches) == (1, 0)
    yield device
    device.gate.set()


async def test_a_file_on_a_fast_disk_is_written_inline(audited, tmp_path, monkeypatch):
    monkeypatch.setattr("caveau.server.audit.disk.DiskMonitor.is_responsive", lambda _: True)
    log = tmp_path / "audit.log"
    await audited.server.call("update", "sys/audit/x", {"type": "file", "options": {"file_path": str(log)}})
    monkeypatch.setattr(audited.server.core.audit.devices["x/"].channel.device, "write", None)
    await audited.server.call("read", "sys/mounts")
    last = (await asyncio.to_thread(log.read_text)).splitlines()[-1]
    assert (json.loads(last)["type"], json.loads(last)["request"]["path"]) == ("response", "sys/mounts")


async def test_a_slow_write_suspends_inline_writes(audited, quick, caplog):
    async def is_written_inline() -> bool:
        before = quick.inline_writes
        await audited.server.call("read", "sys/mounts")
        return quick.inline_writes > before

    for seconds, backoff in ((0.1, 3.0), (2.0, 1200.0)):
        quick.seconds = seconds
        assert await is_written_inline()
        quick.seconds = 0.0
        assert not await is_written_inline()
        quick.now += backoff - 0.1
        assert not await is_written_inline()
        quick.now += 0.2
        assert await is_written_inline()
    assert "all requests had to wait 2.0 seconds for a write" in caplog.text
    assert [entry["type"] for entry in audited.entries()] == ["request", "response"] * 9


async def test_requests_that_keep_arriving_share_their_writes_and_need_not_wait_for_the_last(audited, quick):
    reads = []
    for _ in range(50):
        reads += [asyncio.create_task(audited.server.call("read", "sys/mounts")) for _ in range(2)]
        await asyncio.sleep(0)
    assert reads[0].done()
    await asyncio.gather(*reads)
    assert len(audited.entries()) == 2 * (1 + len(reads))
    assert quick.inline_writes < 10


async def test_a_busy_cpu_is_not_mistaken_for_a_slow_disk(audited, quick):
    quick.seconds, quick.sleeps = 0.01, False
    for _ in range(3):
        await audited.server.call("read", "sys/mounts")
    assert quick.inline_writes == 4


async def test_with_several_devices_a_hung_one_blocks_no_request(audited, quick):
    await audited.server.call("update", "sys/audit/other", {"type": "file", "options": {"file_path": "discard"}})
    quick.gate.clear()  # The device's thread hangs.
    before = quick.inline_writes
    async with asyncio.timeout(20):
        await audited.server.call("read", "sys/mounts")
    assert quick.inline_writes == before


async def test_many_entries_of_a_worker_do_not_hold_up_others(audited, quick):
    broker, counts = audited.server.core.audit, audited.server.core.metrics.timing("audit.file-.log_request")
    salt = broker.devices["file/"].entry.salt
    counts.flush()
    before = counts.count
    for size, inline_writes in ((1000, 2), (1 << 20, 2)):
        recorded = asyncio.get_running_loop().create_future()
        broker.write_relayed("file/", salt, b"x" * size, recorded.set_result)
        assert await recorded == ""
        assert (quick.inline_writes, len(quick.written[-1])) == (inline_writes, size)
    counts.flush()
    assert counts.count == before  # The worker reports its own count.


async def test_an_error_is_reported_and_the_next_entries_are_whole(audited, quick):
    quick.error = OSError(28, "No space left on device")
    with pytest.raises(AuditFailed, match=r"file/ \(No space left on device\)"):
        await audited.server.call("read", "sys/mounts")
    quick.error = None
    for _ in range(2):
        await audited.server.call("read", "sys/mounts")
    assert audited.server.core.audit.failures() == {}
    assert [entry["type"] for entry in audited.entries()] == ["request", "response"] * 3
    assert (quick.batches, quick.inline_writes) == (1, 2)


async def test_nothing_is_written_while_the_file_is_reopened(audited, quick):
    core = audited.server.core
    quick.gate.clear()
    quick.opening.clear()
    reload = asyncio.create_task(core.audit.reload(core.config, audited.server.tenant))
    assert await asyncio.to_thread(quick.opening.wait, 20)
    read = asyncio.create_task(audited.server.call("read", "sys/mounts"))
    for _ in range(20):
        await asyncio.sleep(0)
    assert not read.done()
    quick.gate.set()
    await asyncio.gather(reload, read)
    assert (quick.batches, quick.inline_writes) == (1, 1)
