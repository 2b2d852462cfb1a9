"""Socket, syslog and HTTP audit devices, each tested against a listening peer."""

import hashlib
import http.server
import json
import re
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from caveau.server.audit.http import HttpDevice
from caveau.server.audit.options import Options
from caveau.server.audit.socket import SocketDevice
from caveau.server.audit.syslog import SyslogDevice
from caveau.tests.server.audit.test_batch import bulk_response
from caveau.tests.support.peers import REFUSING_ADDRESS


def make_device(cls, **options):
    return cls.from_options(Options(options))


@pytest.mark.parametrize("kind", ["tcp", "unix"])
def test_a_stream_reconnects_after_the_peer_closes(tmp_path, kind):
    family = socket.AF_INET if kind == "tcp" else socket.AF_UNIX
    with socket.socket(family) as server:
        server.bind(("127.0.0.1", 0) if kind == "tcp" else str(tmp_path / "s"))
        server.listen()
        name = server.getsockname()
        address = f"127.0.0.1:{name[1]}" if kind == "tcp" else name
        device = make_device(SocketDevice, address=address, socket_type=kind)
        device.write([b"a\n", b"b\n"])
        peer, _ = server.accept()
        assert peer.recv(100) == b"a\nb\n"
        peer.close()
        device.write([b"c\n"])
        peer, _ = server.accept()
        assert peer.recv(100) == b"c\n"
        peer.close()
        device.close()


def test_a_write_to_an_unread_stream_times_out():
    with socket.create_server(("127.0.0.1", 0)) as server:
        device = make_device(SocketDevice, address=f"127.0.0.1:{server.getsockname()[1]}", write_timeout="50ms")
        with pytest.raises(TimeoutError):
            device.write([b"x" * (64 << 20)])
        device.close()


def test_a_stream_is_kept_open():
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        device = make_device(SocketDevice, address=address, write_timeout="1m")  # Vault has no maximum for this option.
        for _ in range(3):
            device.write([b"a\n"])
        peer, _ = server.accept()
        server.settimeout(0)
        with pytest.raises(BlockingIOError):
            server.accept()
        peer.close()
        device.close()


def test_each_entry_is_one_datagram():
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        device = make_device(SocketDevice, address=f"127.0.0.1:{server.getsockname()[1]}", socket_type="udp")
        device.write([b"a\n", b"b\n"])
        assert [server.recv(100), server.recv(100)] == [b"a\n", b"b\n"]
        device.close()


@pytest.mark.parametrize(
    ("kind", "options"),
    [("udp", {}), ("udp", {"message_bytes": "1400"}), ("syslog", {}), ("syslog", {"message_bytes": "8192"})],
)
def test_an_entry_too_long_for_a_datagram_arrives_in_parts(tmp_path, kind, options):
    count = 20_000 if kind == "syslog" else 5_000  # All parts of the UDP entry fit into any system's receive buffer.
    entry = json.dumps({"keys": ["gr\u00fc\u00df" * 3] * count}, ensure_ascii=False).encode()
    family = socket.AF_INET if kind == "udp" else socket.AF_UNIX
    with socket.socket(family, socket.SOCK_DGRAM) as server, ThreadPoolExecutor() as threads:
        server.bind(("127.0.0.1", 0) if kind == "udp" else str(tmp_path / "log"))
        server.settimeout(60)
        if kind == "udp":
            device = make_device(
                SocketDevice, address=f"127.0.0.1:{server.getsockname()[1]}", socket_type="udp", **options
            )
        else:
            device = make_device(SyslogDevice, address=server.getsockname(), **options)
        writing = threads.submit(device.write, [entry + b"\n"])
        datagrams = [server.recv(1 << 20)]
        count = int(re.search(rb"part 0*1/(\d+) of ", datagrams[0])[1])
        datagrams += [server.recv(1 << 20) for _ in range(count - 1)]
        writing.result()
        device.close()
    names, texts = zip(
        *(re.fullmatch(rb"(.*of [0-9a-f]{64}): (.*)\n?", datagram, re.DOTALL).groups() for datagram in datagrams),
        strict=True,
    )
    assert b"".join(text.rstrip(b"\n") for text in texts) == entry
    assert {name.rpartition(b" ")[2].decode() for name in names} == {hashlib.sha256(entry).hexdigest()}
    assert max(map(len, datagrams)) <= int(options.get("message_bytes", 1 << 20))
    for text in texts:
        text.decode()  # No multibyte character is split between parts.


@pytest.mark.parametrize("kind", [socket.SOCK_DGRAM, socket.SOCK_STREAM])
def test_syslog(tmp_path, kind):
    path = str(tmp_path / "log")
    with socket.socket(socket.AF_UNIX, kind) as daemon:
        daemon.bind(path)
        if kind == socket.SOCK_STREAM:
            daemon.listen()
        device = make_device(SyslogDevice, address=path, facility="local3", tag="audit")
        device.write([b'{"a":1}\n'])
        peer = daemon.accept()[0] if kind == socket.SOCK_STREAM else daemon
        message = peer.recv(100).rstrip(b"\0")
        assert message.startswith(b"<158>audit[")  # 19 * 8 + 6
        assert message.endswith(b']: {"a":1}')
        if peer is not daemon:
            peer.close()
        device.close()


class Collector(http.server.ThreadingHTTPServer):
    """An HTTP server that records requests, and responds with the queued ``statuses`` and then with 200."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.requests: list[tuple[str, dict[str, str], bytes]] = []
        self.statuses: list[int] = []
        self.reply = lambda: b"{}"
        self.connections = 0

    @property
    def uri(self):
        return f"http://127.0.0.1:{self.server_port}/in?x=1"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def setup(self):
        super().setup()
        self.server.connections += 1

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.requests.append((self.path, dict(self.headers), body))
        self.send_response(self.server.statuses.pop(0) if self.server.statuses else 200)
        content = self.server.reply()
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_): ...


@pytest.fixture
def collector():
    with Collector() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def test_http_posts_lines_with_its_headers_on_one_connection(collector):
    device = make_device(HttpDevice, uri=collector.uri, headers='{"Authorization": "Bearer t", "X-Many": ["a", "b"]}')
    device.write([b'{"a":1}\n', b'{"b":2}\n'])
    device.write([b'{"c":3}\n'])
    (path, headers, body), second = collector.requests
    assert path == "/in?x=1"
    assert headers["Authorization"] == "Bearer t"
    assert headers["X-Many"] == "a, b"
    assert headers["Content-Type"] == "application/x-ndjson"
    assert body == b'{"a":1}\n{"b":2}\n'
    assert second[2] == b'{"c":3}\n'
    assert collector.connections == 1
    device.close()


def test_http_batches(collector):
    device = make_device(HttpDevice, uri=collector.uri, batch_bytes="20")
    device.write([b'{"n":%d}\n' % number for number in range(5)])
    assert [body.count(b"\n") for _, _, body in collector.requests] == [2, 2, 1]
    device.close()


def test_http_events_for_splunk(collector):
    device = make_device(HttpDevice, uri=collector.uri, body="splunk")
    device.write([b'{"a":1}\n', b'{"b":2}\n'])
    device.close()
    events = [json.loads(line) for line in collector.requests[0][2].splitlines()]
    assert [event["event"] for event in events] == [{"a": 1}, {"b": 2}]


def test_http_resends_documents_that_elasticsearch_throttled(collector, monkeypatch):
    monkeypatch.setattr("caveau.server.audit.http._INITIAL_BACKOFF_SECONDS", 0.001)
    bulk_statuses = [[201, 429, 503], [201, 429], [201]]
    collector.reply = lambda: bulk_response(*bulk_statuses.pop(0))
    device = make_device(HttpDevice, uri=collector.uri, body="elasticsearch")
    device.write([b'{"a":1}\n', b'{"b":2}\n', b'{"c":3}\n'])
    device.close()
    sent = [[list(json.loads(line))[-1] for line in body.splitlines()[1::2]] for _, _, body in collector.requests]
    assert sent == [["a", "b", "c"], ["b", "c"], ["c"]]


def test_http_splits_a_batch_after_413(collector):
    collector.statuses = [413, 200, 413]
    device = make_device(HttpDevice, uri=collector.uri)
    device.write([b"a\n", b"b\n", b"c\n"])
    assert [body for _, _, body in collector.requests[1:]] == [b"a\n", b"b\nc\n", b"b\n", b"c\n"]
    collector.statuses = [413]
    with pytest.raises(OSError, match="returned status 413"):
        device.write([b"d\n"])
    device.close()


def test_http_retries_only_transient_errors(collector, monkeypatch):
    monkeypatch.setattr("caveau.server.audit.http._INITIAL_BACKOFF_SECONDS", 0.001)
    collector.statuses = [503, 429]
    device = make_device(HttpDevice, uri=collector.uri)
    device.write([b"a\n"])
    assert len(collector.requests) == 3
    collector.statuses = [403]
    with pytest.raises(OSError, match="returned status 403"):
        device.write([b"b\n"])
    assert len(collector.requests) == 4
    monkeypatch.setattr("caveau.server.audit.http._DELIVERY_TIMEOUT_SECONDS", 0.01)
    collector.statuses = [500] * 50
    with pytest.raises(OSError, match="returned status 500"):
        device.write([b"c\n"])
    device.close()


def test_http_without_a_collector(monkeypatch):
    monkeypatch.setattr("caveau.server.audit.http._DELIVERY_TIMEOUT_SECONDS", 0.01)
    with pytest.raises(OSError, match="refused"):
        make_device(HttpDevice, uri=f"http://{REFUSING_ADDRESS}/").write([b"a\n"])
