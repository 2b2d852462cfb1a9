"""Log levels (``sys/loggers``) and log streaming (``sys/monitor``)."""

import asyncio
import json
import logging

import pytest
from caveau.common.errors import InvalidRequest
from caveau.common.logs import log_levels
from caveau.common.logs.logs import StandardFormat
from caveau.server.telemetry import monitor
from caveau.tests.server.overhttp import serving

LOG = logging.getLogger("caveau.server.core")


@pytest.fixture(autouse=True)
def _reset_log_levels():
    before = log_levels.server_level()
    log_levels.set_server_level(logging.INFO)
    yield
    log_levels.set_all_levels(None)
    log_levels.set_server_level(before)
    logging.getLogger("caveau").setLevel(logging.NOTSET)


async def levels(server, path="sys/loggers"):
    return (await server.call("read", path)).data


async def test_levels_of_loggers(server):
    initial = await levels(server)
    assert (initial["core"], initial["node"]) == ("info", "info")
    await server.call("update", "sys/loggers", {"level": "debug"})
    assert set((await levels(server)).values()) == {"debug"}
    await server.call("update", "sys/loggers/core", {"level": "trace"})
    assert await levels(server, "sys/loggers/core") == {"core": "trace"}
    assert (await levels(server))["node"] == "debug"
    await server.call("delete", "sys/loggers/core")
    await server.call("delete", "sys/loggers")
    assert set((await levels(server)).values()) == {"info"}


async def test_a_level_can_be_set_before_the_feature_is_first_used(server, monkeypatch):
    monkeypatch.delitem(LOG.manager.loggerDict, "caveau.server.webhooks", raising=False)
    await server.call("update", "sys/loggers/webhooks", {"level": "debug"})
    assert (await levels(server))["webhooks"] == "debug"
    assert log_levels.effective_level("caveau.server.webhooks") == logging.DEBUG


@pytest.mark.parametrize(
    ("op", "path", "data", "message"),
    [
        ("update", "sys/loggers", {}, "level is required"),
        ("update", "sys/loggers", {"level": "bad"}, "invalid level provided: unknown log level: bad"),
        ("update", "sys/loggers/nope", {"level": "info"}, 'logger "nope" not found'),
        ("delete", "sys/loggers/nope", {}, 'logger "nope" not found'),
        ("read", "sys/monitor", {"log_level": "bad"}, "unknown log level"),
        ("read", "sys/monitor", {"log_format": "bad"}, "unknown log format"),
    ],
)
async def test_invalid_levels_and_loggers_are_rejected(server, op, path, data, message):
    with pytest.raises(InvalidRequest, match=message):
        await server.call(op, path, data)


async def test_an_unknown_logger_has_no_level(server):
    assert await levels(server, "sys/loggers/nope") == {}


async def open_monitor(client, server, query):
    """Connect to ``sys/monitor`` and return the response headers, the reader and the writer."""
    host, port = client.listener.address.rsplit(":", 1)
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(f"GET /v1/sys/monitor{query} HTTP/1.1\r\nHost: t\r\nX-Vault-Token: {server.root}\r\n\r\n".encode())
    head = await reader.readuntil(b"\r\n\r\n")
    return head, reader, writer


async def read_chunk(reader):
    """Read one chunk of a chunked HTTP response."""
    size = int(await reader.readline(), 16)
    return (await reader.readexactly(size + 2))[:-2]


@pytest.mark.parametrize("ending", ["seal", "stop"])
async def test_lines_are_streamed_until_the_server_seals_or_stops(server, ending):
    async with serving(server) as client:
        head, reader, writer = await open_monitor(client, server, "?log_level=debug&log_format=json")
        assert b"\r\nTransfer-Encoding: chunked\r\n" in head
        LOG.debug("seen %s", "hvs.CAESIJabcdefghijklmnop")
        assert json.loads(await read_chunk(reader))["@message"] == "seen hvs.(masked)"
        if ending == "seal":
            await server.seal()
        else:
            server.core.stopping = True
        rest = await reader.read()
        assert rest.endswith(b"0\r\n\r\n")
        writer.close()
    assert not any(isinstance(handler, monitor.Monitor) for handler in logging.getLogger().handlers)
    assert not LOG.isEnabledFor(logging.DEBUG)


async def test_a_disconnected_monitor_is_removed(server):
    async with serving(server) as client:
        _, reader, writer = await open_monitor(client, server, "?log_level=trace")
        LOG.debug("one")
        assert (await read_chunk(reader)).endswith(b"[DEBUG] core: one\n")
        writer.close()
        await writer.wait_closed()
        while LOG.isEnabledFor(logging.DEBUG):
            LOG.info("what it is to be told")
            await asyncio.sleep(0.01)


async def test_a_slow_monitor_is_disconnected():
    watcher = monitor.Monitor(logging.INFO, StandardFormat())
    lines = watcher.lines(lambda: False, lambda: asyncio.sleep(0))
    LOG.info("before anybody watches")
    first = asyncio.ensure_future(anext(lines))
    await asyncio.sleep(0)
    LOG.info("first")
    assert (await first).endswith(b"core: first\n")
    for number in range(2000):
        LOG.info("line %d", number)
    assert watcher.overrun
    with pytest.raises(StopAsyncIteration):
        await anext(lines)
    assert watcher not in logging.getLogger().handlers


async def test_the_logger_audit_covers_all_audit_devices(server):
    await server.call("update", "sys/loggers/audit", {"level": "debug"})
    assert await levels(server, "sys/loggers/audit") == {"audit": "debug"}
    listed = await levels(server)
    assert (listed["audit"], listed["audit.file"], listed["core"]) == ("debug", "debug", "info")
