"""Audit logs are read as they are found on disk: compressed, rotated, truncated, or mixed with other text."""

import bz2
import gzip
import json
import lzma
from compression import zstd
from itertools import islice

import orjson
import pytest
from caveau.server.audit.anomalies import log as log_module
from caveau.server.audit.anomalies.access import Readers, parse
from caveau.server.audit.anomalies.log import AuditLog, UnreadableLog, last_requests
from caveau.tests.server.audit.anomalies.entries import START, line
from caveau.tests.server.audit.conftest import audited as audited  # a fixture

LINES = b"".join(line(START + second, path=f"secret/data/{second}") for second in range(3))


def paths(*files):
    return [access.path.rpartition("/")[2] for access in AuditLog([str(file) for file in files])]


@pytest.mark.parametrize("compress", [bytes, gzip.compress, bz2.compress, lzma.compress, zstd.compress])
def test_compressed_files_are_recognized_by_their_content(tmp_path, compress):
    (tmp_path / "log").write_bytes(compress(LINES))
    assert paths(tmp_path / "log") == ["0", "1", "2"]


def test_rotated_files_and_those_of_other_nodes_are_merged_by_time(tmp_path):
    for name, seconds in (("new", (4, 5)), ("old", (0, 1, 2)), ("other", (1.5, 4.5))):
        (tmp_path / name).write_bytes(
            b"".join(line(START + second, path=f"secret/data/{second}") for second in seconds)
        )
    assert paths(tmp_path / "new", tmp_path / "old", tmp_path / "other") == ["0", "1", "1.5", "2", "4", "4.5", "5"]


def test_text_around_entries_does_not_matter(tmp_path):
    whole = LINES.splitlines()
    (tmp_path / "log").write_bytes(
        b"\xef\xbb\xbf" + whole[0] + b"\r\n\r\n\nDec 21 10:00:00 host vault[7]: " + whole[1] + b"\n" + whole[2]
    )
    log = AuditLog([str(tmp_path / "log")])
    assert (len(list(log)), log.entries, log.damaged) == (3, 3, 0)


def test_logs_of_containers(tmp_path):
    entries = [entry.decode() for entry in LINES.splitlines()]
    pieces = [("stdout", entries[0][:200]), ("stderr", "core: unsealed\n"), ("stdout", entries[0][200:] + "\n")]
    pieces += [("stdout", entry + "\n") for entry in entries[1:]]
    docker = tmp_path / "docker.log"
    docker.write_bytes(b"".join(orjson.dumps({"log": text, "stream": name}) + b"\n" for name, text in pieces))
    kubernetes = tmp_path / "0.log"
    kubernetes.write_text(
        "".join(
            f"2026-03-01T10:00:00.1Z {name} {'F' if text.endswith(chr(10)) else 'P'} {text.rstrip()}\n"
            for name, text in pieces
        )
    )
    for file in docker, kubernetes:
        log = AuditLog([str(file)])
        assert [access.path for access in log] == ["secret/data/0", "secret/data/1", "secret/data/2"]
        assert log.damage == [f"{file}:2: no JSON"]


def test_damaged_lines_are_counted_and_reported(tmp_path, monkeypatch):
    monkeypatch.setattr(log_module, "_MAX_LINE_BYTES", 1000)
    file = tmp_path / "log"
    wrong = [b"core: unsealed", b'{"@level":"info"}', LINES[:90], b"[1]{}", b'{"type":"response"}', b"x" * 2500]
    file.write_bytes(b"\n".join([LINES + b"", *wrong, LINES]))
    log = AuditLog([str(file)])
    assert len(list(log)) == 6
    assert log.damaged == len(wrong)
    assert log.damage == [
        f"{file}:5: no JSON",
        f"{file}:6: not an audit entry",
        f"{file}:7: the JSON is incomplete or damaged",
        f"{file}:8: not an audit entry",
        f"{file}:9: not an audit entry",
    ]


@pytest.mark.parametrize("content", [gzip.compress(LINES)[:-9], zstd.compress(LINES)[:4] + LINES], ids=["gzip", "zstd"])
def test_the_readable_part_of_a_damaged_archive_is_read(tmp_path, content):
    file = tmp_path / "log"
    file.write_bytes(content)
    log = AuditLog([str(file)])
    list(log)
    assert log.damaged == 1
    assert "the rest cannot be read" in log.damage[0]


@pytest.mark.parametrize(
    ("content", "message"),
    [("a".encode("utf-16"), "is UTF-16 text"), (None, "No such file")],
)
def test_unreadable_files_are_rejected_with_the_cause(tmp_path, content, message):
    if content is not None:
        (tmp_path / "log").write_bytes(content)
    with pytest.raises(UnreadableLog, match=message):
        paths(tmp_path / "log")


def test_readers_of_a_secret_are_found():
    readers = Readers("secret/x")
    log = [
        line(START), line(START + 1, "userpass-bob"), line(START + 2), line(START + 3, remote_address="10.9.9.9"),
        line(START + 4, "userpass-eve", error="1 error occurred:\n\t* permission denied\n\n"),
        line(START + 5, "userpass-eve", "secret/data/xx"), line(START + 6, "userpass-eve", operation="update"),
    ]  # fmt: skip
    for access in map(log_module.parse, map(json.loads, log)):
        readers.observe(access)
    summary = [
        (reader.last.name, reader.last.address, reader.last.time - START, reader.reads)
        for reader in readers.newest_first()
    ]
    assert summary == [
        ("userpass-alice", "10.9.9.9", 3, 1),
        ("userpass-alice", "10.0.0.1", 2, 2),
        ("userpass-bob", "10.0.0.1", 1, 1),
    ]


@pytest.mark.parametrize(("folder", "reads"), [
    ("secret/", 3), ("secret/team/", 2), ("secret/data/team/", 2),
    ("secret/*", 3), ("secret/tea*", 3), ("secret/data/+/a", 1), ("secret/+/b/*", 1),
])  # fmt: skip
def test_readers_of_a_folder_are_found(folder, reads):
    readers = Readers(folder)
    for path in ("secret/data/team/a", "secret/data/team/b/c", "secret/data/teams", "other/data/team/a"):
        readers.observe(log_module.parse(json.loads(line(path=path))))
    assert [reader.reads for reader in readers.newest_first()] == [reads]


async def test_a_request_awaiting_approval_is_not_a_read(audited):
    await audited.enable()
    factor = 'factor "f" { identity { group_names = ["g"] self_authorization = true } }'
    await audited.server.policy("p", f'path "kv-v1/a" {{ capabilities = ["read"] control_group {{ {factor} }} }}')
    await audited.server.call("update", "kv-v1/a", {"x": "1"})
    await audited.server.call("read", "kv-v1/a", token=await audited.server.token(["p"]))
    access = parse(audited.last())
    assert access is not None
    assert (access.path, access.read) == ("kv-v1/a", False)


def test_the_last_requests_are_found_from_the_end(tmp_path, monkeypatch):
    monkeypatch.setattr(log_module, "_BLOCK_BYTES", 700)  # An entry is about half this size.
    names = ["x", "y", "x", "z" * 2000, "x", "y"]
    for file, start in (("old", 0), ("new", 10)):
        lines = [line(START + start + n, path=f"secret/data/{name}") for n, name in enumerate(names)]
        (tmp_path / file).write_bytes(b"".join(lines))
    accesses = last_requests([tmp_path / "new", tmp_path / "old", tmp_path / "missing"], "secret/data/x")
    assert [access.time - START for access in islice(accesses, 5)] == [14, 12, 10, 4, 2]


async def test_readers_are_found_in_the_server_s_own_log(audited):
    server = audited.server
    await audited.enable()
    await server.policy("p", 'path "kv-v2/*" { capabilities = ["read"] }')
    await server.call("update", "kv-v2/data/a", {"data": {"b": "c"}})
    token = await server.token(["p"], display_name="backup")
    await server.call("read", "kv-v2/data/a", token=token, remote_address="192.0.2.7")
    await server.call("read", "kv-v2/data/a", wrap_ttl=60)
    await server.call("delete", "kv-v2/data/a")
    await server.call("read", "kv-v2/data/a", token=token)
    readers = Readers("kv-v2/a")
    for entry in audited.entries():
        if (access := log_module.parse(entry)) is not None:
            readers.observe(access)
    summary = [(reader.last.name, reader.last.address, reader.reads) for reader in readers.newest_first()]
    assert summary == [("root", "127.0.0.1", 1), ("token-backup (p)", "192.0.2.7", 1)]


async def test_reads_of_very_many_values_are_found(audited):
    await audited.enable()
    await audited.server.call("update", "kv-v1/long", {"v": [["x"] * 1000] * 101})
    await audited.server.call("read", "kv-v1/long")
    access = parse(audited.last())
    assert access is not None
    assert (access.path, access.read) == ("kv-v1/long", True)
