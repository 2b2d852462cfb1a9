"""``operator raft snapshot``: inspecting snapshot files offline, and saving and restoring them through a server."""

import asyncio
import hashlib
import io
import json
import os
import stat
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import NamedTuple

import hvac
import pytest
from caveau.server.config import ServerConfig, load
from caveau.server.core import Core
from caveau.server.process.parts import make_seal
from caveau.server.seal.init import initialize
from caveau.storage.snapshots.archive import archive_chunks
from caveau.storage.snapshots.entry_stream import entry_size
from caveau.testing import Server
from caveau.tests.support.peers import caveau_server_sealed

from ...server.snapshots.snapshotting import on_disk, put, save
from ..stub import StubResponse, serving


class Files(NamedTuple):
    older: Path
    newer: Path
    keys: Path


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    directory = tmp_path_factory.mktemp("snapshots")
    paths = Files(directory / "older.snap", directory / "newer.snap", directory / "keys")

    async def make() -> None:
        async with on_disk("sqlite", directory / "data") as server:
            await server.call("update", "sys/mounts/plain", {"type": "kv"})
            await server.call("update", "sys/namespaces/team")
            await server.call("update", "team/sys/mounts/kv", {"type": "kv"})
            await server.call("update", "team/kv/app", {"of": "team"})
            await put(server, "app", "first")
            await put(server, "app", "before")
            await server.call("update", "plain/a/b", {"user": "me", "number": 1.5})
            await server.call("update", "plain/gone", {"a": "b"})
            older = await save(server)
            await put(server, "app", "after")
            await server.call("delete", "plain/gone")
            newer = await save(server)
            keys = server.keys

        def write() -> None:
            paths.older.write_bytes(older)
            paths.newer.write_bytes(newer)
            paths.keys.write_text("\n".join(keys) + "\n")

        await asyncio.to_thread(write)

    asyncio.run(make())
    return paths


def test_inspect(caveau, files):
    result = caveau("operator", "raft", "snapshot", "inspect", "-format=json", str(files.older))
    assert result.code == 0, result.err
    report = json.loads(result.out)
    assert (report["version"], report["storage"], report["index"]) == (3, "inmem", 0)
    assert report["entries"] == sum(area["entries"] for area in report["areas"].values())
    assert not any(name.startswith("plain") for name in report["areas"])
    assert any(name.startswith("namespaces/root/logical/") for name in report["areas"])


def test_inspect_only_some_areas_or_none(caveau, files):
    inspect = ("operator", "raft", "snapshot", "inspect", "-format=json")
    areas = json.loads(caveau(*inspect, str(files.older)).out)["areas"]
    report = json.loads(caveau(*inspect, "-filter=namespaces/root/logical/", str(files.older)).out)
    assert 0 < len(report["areas"]) < len(areas)
    assert all(name.startswith("namespaces/root/logical/") for name in report["areas"])
    assert report["entries"] == sum(area["entries"] for area in report["areas"].values())
    by_key = json.loads(caveau(*inspect, "-depth=0", "-filter=core/", str(files.older)).out)["areas"]
    assert by_key["core/keyring"]["entries"] == 1
    assert json.loads(caveau(*inspect, "-depth=1", str(files.older)).out)["areas"].keys() == {"core", "namespaces"}
    assert caveau(*inspect, "-depth=-1", str(files.older)).code == 1
    assert json.loads(caveau(*inspect, "-details=false", str(files.older)).out).keys().isdisjoint({"areas", "entries"})
    assert "Total" not in caveau(*inspect[:-1], "-details=false", str(files.older)).out


def test_a_snapshot_from_a_pipe(files):
    command = [sys.executable, "-m", "caveau", "operator", "raft", "snapshot", "inspect", "-format=json", "-"]
    result = subprocess.run(command, input=files.newer.read_bytes(), capture_output=True, check=True)
    assert json.loads(result.stdout)["version"] == 3


def test_inspect_with_keys(caveau, files):
    result = caveau(
        "operator", "raft", "snapshot", "inspect", f"-keys-file={files.keys}", "-format=json", str(files.older)
    )
    areas = json.loads(result.out)["areas"]
    assert areas["plain/"]["entries"] == 2
    assert areas["team/kv/"]["entries"] == 1
    assert areas["kv-v2/"]["entries"] >= 2
    result = caveau("operator", "raft", "snapshot", "inspect", "-keys-file=-", str(files.older), stdin="AAAA\n")
    assert (result.code, result.out) == (1, "")
    assert "key is shorter" in result.err


def test_keys_that_are_pasted_at_a_terminal_are_hidden(files):
    keyboard, screen = os.openpty()
    command = [sys.executable, "-m", "caveau", "operator", "verify", "-keys-file=-", str(files.older)]
    with subprocess.Popen(command, stdin=screen, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as verify:
        assert "Ctrl-D" in verify.stderr.readline()
        os.write(keyboard, files.keys.read_bytes() + b"\n\x04")
        output, _ = verify.communicate()
    assert verify.returncode == 0
    assert "not decrypted" not in output
    os.write(keyboard, b"typed afterwards\n")
    shown = b""
    while b"afterwards" not in shown:
        shown += os.read(keyboard, 1024)
    assert shown.strip() == b"typed afterwards"
    os.close(keyboard)
    os.close(screen)


def test_inspect_prints_a_table(caveau, files):
    lines = caveau("operator", "raft", "snapshot", "inspect", str(files.older)).out.splitlines()
    assert lines[0].split() == ["Key", "Value"]
    assert any(line.split() == ["Index", "0"] for line in lines)
    assert lines[-1].split()[0] == "Total"


@pytest.mark.parametrize("content", [b"", b"x" * 100, None])
def test_other_files_are_rejected(caveau, tmp_path, content):
    file = tmp_path / "a.snap"
    if content is not None:
        file.write_bytes(content)
    result = caveau("operator", "raft", "snapshot", "inspect", str(file))
    assert (result.code, result.out) == (1, "")
    assert str(file) in result.err
    assert ("not a snapshot" if content is not None else "No such file") in result.err


def test_diff(caveau, files):
    arguments = ("operator", "raft", "snapshot", "diff", f"-keys-file={files.keys}")
    report = json.loads(caveau(*arguments, "-format=json", str(files.older), str(files.newer)).out)
    assert report["plain/"] == {"added": 0, "removed": 1, "changed": 0}
    assert report["kv-v2/"]["changed"] >= 1
    assert "team/kv/" not in report
    backwards = json.loads(caveau(*arguments, "-format=json", str(files.newer), str(files.older)).out)
    assert backwards["plain/"] == {"added": 1, "removed": 0, "changed": 0}
    result = caveau(*arguments, str(files.older), str(files.older))
    assert result.out == "The snapshots hold the same entries.\n"


@pytest.mark.parametrize(
    ("path", "field", "value"),
    [
        ("plain/a/b", "user", "me"),
        ("plain/a/b", "number", "1.5"),
        ("kv-v2/app", "value", "before"),
        ("kv-v2/data/app", "value", "before"),
        ("team/kv/app", "of", "team"),
    ],
)
def test_a_single_secret_can_be_read_from_a_snapshot(caveau, files, path, field, value):
    """The result is the newest version in that snapshot, even though a later snapshot has a newer one."""
    result = caveau(
        "operator", "raft", "snapshot", "recover", f"-keys-file={files.keys}", f"-field={field}", str(files.older), path
    )
    assert (result.code, result.out) == (0, value), result.err


def test_a_secret_of_a_namespace_can_be_read_from_a_snapshot(caveau, files):
    result = caveau(
        "operator", "raft", "snapshot", "recover", "-namespace=team", f"-keys-file={files.keys}", "-format=json",
        str(files.older), "kv/app",
    )  # fmt: skip
    assert json.loads(result.out)["data"] == {"of": "team"}


@pytest.mark.parametrize(
    ("path", "message"),
    [("plain/none", ""), ("nowhere/x", "nothing was mounted at nowhere/x"), ("cubbyhole/x", "cubbyhole")],
)
def test_no_such_secret(caveau, files, path, message):
    result = caveau("operator", "raft", "snapshot", "recover", f"-keys-file={files.keys}", str(files.older), path)
    assert result.code == 1
    assert message in result.err


def test_recover_requires_keys(caveau, files):
    result = caveau("operator", "raft", "snapshot", "recover", str(files.older), "plain/a/b")
    assert result.code == 1
    assert "-keys-file" in result.err


def test_a_snapshot_of_a_server_with_auto_unseal_needs_its_configuration(caveau, files, tmp_path):
    key, configuration, snapshot = (tmp_path / name for name in ("unseal.key", "server.hcl", "auto.snap"))
    key.write_text("6b" * 32)
    configuration.write_text(f'seal "static" {{\n current_key_id = "a"\n current_key = "file://{key}"\n}}\n')
    seal = make_seal(load([str(configuration)]))

    async def make() -> bytes:
        async with on_disk("sqlite", tmp_path / "data", start=False) as server:
            server.core = Core(ServerConfig(), server.store, seal, clock=server.clock)
            server.root = (await initialize(server.core.seal))["root_token"]
            await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"})
            await put(server, "app", "before")
            return await save(server)

    snapshot.write_bytes(asyncio.run(make()))
    for flags in ((), (f"-keys-file={files.keys}",)):
        result = caveau("operator", "raft", "snapshot", "recover", *flags, str(snapshot), "kv-v2/app")
        assert (result.code, "add -config with its configuration" in result.err) == (1, True)
    flags = (f"-config={configuration}", "-field=value")
    assert caveau("operator", "raft", "snapshot", "recover", *flags, str(snapshot), "kv-v2/app").out == "before"


@pytest.fixture
def live(monkeypatch):
    with Server() as server:
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        yield server


@pytest.mark.parametrize("mount_type", ["kv", "kv-v2"])
def test_a_secret_is_written_back_to_either_version_of_its_mount(caveau, files, live, mount_type):
    command = "operator", "raft", "snapshot", "recover", "-write", f"-keys-file={files.keys}", str(files.older)
    for path, field, value in (("plain/a/b", "number", "1.5"), ("kv-v2/app", "value", "before")):
        live.write(f"sys/mounts/{path.partition('/')[0]}", {"type": mount_type})
        result = caveau(*command, path)
        assert (result.code, result.err, caveau("kv", "get", f"-field={field}", path).out) == (0, "", value)


def test_only_force_replaces_a_value_that_the_server_would_not_keep(caveau, files, monkeypatch):
    def recover(path, *flags):
        command = "operator", "raft", "snapshot", "recover", "-write", f"-keys-file={files.keys}"
        return caveau(*command, *flags, str(files.older), path)

    with Server() as server:
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        server.write("sys/mounts/plain", {"type": "kv"})
        server.write("sys/mounts/kv-v2", {"type": "kv-v2"})
        server.write("plain/a/b", {"user": "current"})
        result = recover("plain/")
        assert (result.code, "plain/a/b" in result.err, "plain/gone" in result.out) == (2, True, True)
        assert caveau("kv", "get", "-field=user", "plain/a/b").out == "current"
        assert recover("plain/", "-force").code == recover("plain/").code == 0
        assert caveau("kv", "get", "-field=user", "plain/a/b").out == "me"
        for max_versions, expected in ((1, "current"), (2, "before")):
            server.write("kv-v2/metadata/app", {"max_versions": max_versions})
            server.write("kv-v2/data/app", {"data": {"value": "current"}})
            recover("kv-v2/app")
            assert caveau("kv", "get", "-field=value", "kv-v2/app").out == expected
        server.write("kv-v2/metadata/app", {"max_versions": 1})
        for removal, code in (("delete", 2), ("destroy", 0)):
            version = server.write("kv-v2/data/app", {"data": {"value": "current"}})["data"]["version"]
            server.write(f"kv-v2/{removal}/app", {"versions": [version]})
            assert recover("kv-v2/app").code == code
        server.write("kv-v2/metadata/app", {"max_versions": 2})
        for value in ("last", "mistake"):
            version = server.write("kv-v2/data/app", {"data": {"value": value}})["data"]["version"]
        server.write("kv-v2/destroy/app", {"versions": [version]})
        assert recover("kv-v2/app").code == 2


def test_a_secret_that_requires_cas_can_be_written_back(caveau, files, live):
    live.write("sys/mounts/kv-v2", {"type": "kv-v2"})
    live.write("kv-v2/data/app", {"data": {"value": "now"}})
    live.write("kv-v2/metadata/app", {"cas_required": True})
    command = "operator", "raft", "snapshot", "recover", "-write", f"-keys-file={files.keys}"
    assert caveau(*command, str(files.older), "kv-v2/app").code == 0
    assert caveau("kv", "get", "-field=value", "kv-v2/app").out == "before"


@pytest.mark.parametrize(
    ("folder", "names"),
    [
        ("plain/", ["plain/a/b", "plain/gone"]),
        ("plain/a/", ["plain/a/b"]),
        ("kv-v2/", ["kv-v2/data/app"]),
        ("team/kv/", ["team/kv/app"]),
    ],
)
def test_a_folder(caveau, files, live, folder, names):
    command = ("operator", "raft", "snapshot", "recover", f"-keys-file={files.keys}")
    assert json.loads(caveau(*command, "-format=json", str(files.older), folder).out) == names
    live.write("sys/namespaces/team", {})
    for mount, kind in (("sys/mounts/plain", "kv"), ("sys/mounts/kv-v2", "kv-v2"), ("team/sys/mounts/kv", "kv")):
        live.write(mount, {"type": kind})
    result = caveau(*command, "-write", str(files.older), folder)
    assert (result.code, [line.split()[-1] for line in result.out.splitlines()]) == (0, names)
    assert all(caveau("read", name).code == 0 for name in names)


@pytest.mark.slow
def test_save_and_restore(caveau, files, tmp_path, monkeypatch):
    file = tmp_path / "out" / "a.snap"
    file.parent.mkdir()
    with caveau_server_sealed() as server:
        monkeypatch.setenv("VAULT_ADDR", server.address)
        new = caveau("operator", "raft", "snapshot", "restore", str(files.older))
        assert new.err.endswith("Add -force to restore the snapshot there.\n")  # and does not suggest initializing it
        client = hvac.Client(url=server.address)
        init = client.sys.initialize(1, 1)
        client.sys.submit_unseal_keys(init["keys"])
        monkeypatch.setenv("VAULT_TOKEN", init["root_token"])
        assert caveau("secrets", "enable", "kv").code == 0
        assert caveau("kv", "put", "kv/app", "v=before").code == 0
        assert caveau("operator", "raft", "snapshot", "save", str(file)) == (0, "", "")
        assert stat.S_IMODE(file.stat().st_mode) == 0o600
        assert [path.name for path in file.parent.iterdir()] == ["a.snap"]
        assert caveau("kv", "put", "kv/app", "v=after").code == 0
        reading, writing = os.pipe()
        os.write(writing, file.read_bytes())
        os.close(writing)
        restored = caveau("operator", "raft", "snapshot", "restore", f"/dev/fd/{reading}")
        os.close(reading)
        assert (restored.code, restored.out, caveau("kv", "get", "-field=v", "kv/app").out) == (0, "", "before")
        (undo,) = [word for word in restored.err.split() if word.endswith(".snap")]
        assert caveau("operator", "raft", "snapshot", "restore", undo).code == 0
        assert caveau("kv", "get", "-field=v", "kv/app").out == "after"
        forced = caveau("operator", "raft", "snapshot", "restore", "-force", str(file))
        assert (forced.code, forced.out) == (0, "")
        assert "has the unseal keys from the time of the snapshot" in " ".join(forced.err.split())
        assert "must join again" in forced.err
        (tmp_path / "bad.snap").write_bytes(file.read_bytes()[:-100])
        result = caveau("operator", "raft", "snapshot", "restore", str(tmp_path / "bad.snap"))
        assert result.code == 2
        assert "the file is not a snapshot, or is truncated" in result.err
        client.adapter.close()


def test_an_incomplete_download_does_not_replace_the_file(caveau, tmp_path):
    file = tmp_path / "a.snap"
    file.write_bytes(b"the one before")
    with serving(StubResponse(200, {"not": "a snapshot"})) as stub:
        result = caveau("operator", "raft", "snapshot", "save", f"-address={stub.address}", str(file))
    assert result.code == 1
    assert "not a snapshot" in result.err
    assert file.read_bytes() == b"the one before"


def test_a_snapshot_with_valid_checksums_and_invalid_entries_is_not_saved(caveau, tmp_path, monkeypatch):
    size = entry_size(b"key", b"value")
    monkeypatch.setattr("caveau.storage.snapshots.archive.encode_entries", lambda _: [b"\x7f" * size])
    snapshot = b"".join(archive_chunks([], size, {"caveau": "0.6.0"}, bytes))
    with serving(StubResponse(200, snapshot)) as stub:
        result = caveau("operator", "raft", "snapshot", "save", f"-address={stub.address}", str(tmp_path / "a.snap"))
    assert (result.code, (tmp_path / "a.snap").exists()) == (1, False)


def test_save_follows_symlinks(caveau, files, tmp_path):
    """``/dev/stdout`` is a symlink too."""
    (tmp_path / "out").symlink_to(tmp_path / "a.snap")
    with serving(StubResponse(200, files.newer.read_bytes())) as stub:
        result = caveau("operator", "raft", "snapshot", "save", f"-address={stub.address}", str(tmp_path / "out"))
    assert result == (0, "", "")
    assert (tmp_path / "out").is_symlink()
    assert (tmp_path / "a.snap").read_bytes() == files.newer.read_bytes()


def test_a_missing_directory_is_not_reported_as_a_network_error(caveau, tmp_path):
    with serving(StubResponse(200, b"")) as stub:
        result = caveau("operator", "raft", "snapshot", "save", f"-address={stub.address}", f"{tmp_path}/none/a.snap")
    assert result == (1, "", f"{tmp_path}/none/a.snap: No such file or directory\n")
    assert not stub.requests


@pytest.mark.parametrize(
    ("path", "problem"),
    [("plain/nothing", "there was no secret at plain/nothing"), ("plain", "plain/ is a mount"),
     ("plain/nothing/", "there were no secrets below plain/nothing/"), ("none/x", "nothing was mounted at none/x")],
)  # fmt: skip
def test_recover_explains_why_nothing_was_found(caveau, files, path, problem):
    result = caveau("operator", "raft", "snapshot", "recover", f"-keys-file={files.keys}", str(files.older), path)
    assert (result.code, result.out) == (1, "")
    assert problem in result.err


def test_a_snapshot_of_vault_is_saved_and_shown(caveau, files, tmp_path):
    """It has the same structure, but different metadata, and its checksums are unordered."""
    with tarfile.open(files.older) as archive:
        state = archive.extractfile("state.bin").read()
    meta = json.dumps({"Version": 1, "ID": "bolt-snapshot", "Index": 5, "Term": 3, "Size": len(state)}).encode()
    contents = {"meta.json": meta, "state.bin": state}
    sums = [f"{hashlib.sha256(content).hexdigest()}  {name}\n" for name, content in contents.items()]
    contents |= {"SHA256SUMS": "".join(reversed(sums)).encode(), "SHA256SUMS.sealed": b"sealed"}
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        for name, content in contents.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    with serving(StubResponse(200, buffer.getvalue())) as stub:
        result = caveau(
            "operator", "raft", "snapshot", "save", f"-address={stub.address}", str(tmp_path / "vault.snap")
        )
    assert result == (0, "", "")
    contents = json.loads(
        caveau("operator", "raft", "snapshot", "inspect", "-format=json", str(tmp_path / "vault.snap")).out
    )
    assert (contents["index"], contents["term"], contents["state_size"]) == (5, 3, len(state))
    assert contents["areas"]["core/keyring"]["entries"] == 1
    result = caveau("operator", "raft", "snapshot", "diff", str(tmp_path / "vault.snap"), str(files.older))
    assert (result.code, "operator adopt" in result.err) == (1, True)
