"""Entries are written in groups, by the device's thread."""

import asyncio
import threading

from caveau.server.audit.file import FileDevice


async def test_a_file_is_never_written_on_the_event_loop(audited, tmp_path, monkeypatch):
    writers = set()
    monkeypatch.setattr(FileDevice, "_append", lambda device, text: writers.add(threading.current_thread()))
    options = {"file_path": str(tmp_path / "audit.log")}
    await audited.server.call("update", "sys/audit/x", {"type": "file", "options": options})
    for _ in range(50):
        await audited.server.call("read", "sys/mounts")
    assert [writer.name for writer in writers] == ["audit x/"]


async def test_requests_that_keep_arriving_share_their_writes(audited):
    await audited.enable()
    reads = []
    for _ in range(50):
        reads += [asyncio.create_task(audited.server.call("read", "sys/mounts")) for _ in range(2)]
        await asyncio.sleep(0)
    await asyncio.gather(*reads)
    assert len(audited.entries()) == 2 * len(reads)
    assert audited.memory.batches < 10


async def test_the_entries_of_a_worker_are_written_but_not_counted_again(audited):
    await audited.enable()
    broker, counts = audited.server.core.audit, audited.server.core.metrics.timing("audit.file-.log_request")
    counts.flush()
    before, recorded = counts.count, asyncio.get_running_loop().create_future()
    broker.write_relayed("file/", broker.devices["file/"].entry.salt, b"entry", recorded.set_result)
    assert (await recorded, audited.memory.written[-1]) == ("", b"entry")
    counts.flush()
    assert counts.count == before
