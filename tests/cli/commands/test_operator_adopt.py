"""``operator adopt``: keys, output and exit codes. The migrated data is tested in ``tests/server/offline/adoption``."""

import json
import signal
import tempfile

import pytest
from caveau.cli import terminal
from caveau.tests.common.logs.test_logs import _restore  # noqa: F401  # the command sets up the log of this process
from caveau.tests.server.offline.adoption.old_data import OldData, mount


@pytest.fixture
def old():
    mounts = {
        "core/mounts/u1": mount("strange/", "no-such-engine", "u1"),
        "core/mounts/u2": mount("empty/", "kv", "u2"),
    }
    return OldData(mounts | {"logical/u1/a": b"x"})


@pytest.fixture
def command(tmp_path, old):
    (tmp_path / "new.hcl").write_text(
        f'storage "sqlite" {{ path = "{tmp_path}/new" }}\nlistener "tcp" {{ tls_disable = true }}\n'
    )
    return ["operator", "adopt", f"-config={tmp_path}/new.hcl"], str(old.snapshot(tmp_path / "old.snap"))


def test_keys_from_a_file(caveau, command, old, tmp_path):
    (flags, snapshot), keys = command, tmp_path / "keys"
    keys.write_text(old.keys)
    dry = caveau(*flags, f"-keys-file={keys}", "-dry-run", "-format=json", snapshot)
    assert dry.code == 0
    assert list(json.loads(dry.out)["kept_for_later"]) == ["strange/"]
    result = caveau(*flags, f"-keys-file={keys}", snapshot)
    assert (result.code, result.err) == (0, "")
    assert "strange/" in result.out
    assert "Success!" in result.out
    again = caveau(*flags, f"-keys-file={keys}", snapshot)
    assert again.code == 1
    assert "not empty" in again.err


def test_keys_from_standard_input(caveau, command, old):
    flags, snapshot = command
    assert caveau(*flags, snapshot, stdin=old.keys).code == 0


def test_a_mistyped_key_is_prompted_for_again(caveau, command, old, monkeypatch):
    (flags, snapshot), right, wrong = command, old.keys.splitlines(), OldData({}).keys.splitlines()
    typed = iter([right[0][:9], right[0], right[0], wrong[1], *right[:2]])
    monkeypatch.setattr(terminal, "prompt_hidden", lambda prompt: next(typed))
    result = caveau(*flags, snapshot, typed="")
    assert result.code == 0
    message = " ".join(result.err.split())
    for problem in ("an unseal key is truncated", "You have already entered this key", "One of these keys is wrong"):
        assert problem in message
    assert next(typed, None) is None


def test_nothing_remains_when_the_terminal_is_closed(caveau, command, monkeypatch, tmp_path):
    """The copy of the old data can be large."""
    copies = tmp_path / "copies"
    copies.mkdir()
    monkeypatch.setenv("TMPDIR", str(copies))
    monkeypatch.setattr(tempfile, "tempdir", None)
    before = signal.signal(signal.SIGHUP, lambda *_: None)

    def close(prompt):
        assert list(copies.iterdir())
        signal.raise_signal(signal.SIGHUP)
        raise AssertionError("the command goes on")

    monkeypatch.setattr(terminal, "prompt_hidden", close)
    try:
        result = caveau(*command[0], command[1], typed="")
    finally:
        signal.signal(signal.SIGHUP, before)
    assert result.code == 1
    assert "Nothing was migrated: the command was interrupted." in result.err
    assert not list(copies.iterdir())


def test_the_report(caveau, command, old, tmp_path):
    """The report ends with the counts read and written, the age of the data, and the keys that unseal the new
    server.
    """
    flags, snapshot = command
    seal = f'seal "static" {{\n  current_key = "{"00" * 32}"\n  current_key_id = "1"\n}}\n'
    (tmp_path / "seal.hcl").write_text(seal)
    result = caveau(*flags, f"-config={tmp_path}/seal.hcl", snapshot, stdin=old.keys)
    assert ["secrets", "engines", "2", "1"] in map(str.split, result.out.splitlines())  # one is kept for later
    assert ["empty/", "empty"] in map(str.split, result.out.splitlines())
    message = " ".join(result.out.split())
    assert "last written on 2025-06-15 at 15:06:40 UTC. If the old server was used after that, the source is" in message
    assert "auto-unseals with seal static. Its recovery keys are the unseal keys of the old server." in message


def test_errors(caveau, command, old, tmp_path):
    flags, snapshot = command
    assert "-config" in caveau("operator", "adopt", snapshot).err
    for source, keys, message in (
        (snapshot, OldData({}).keys, "the unseal keys do not match this data"),
        ("/nowhere", old.keys, "/nowhere cannot be read: No such file"),
        (str(tmp_path), old.keys, "neither a vault.db file nor a core directory"),
        (str(tmp_path), old.keys, "pebbledb), first copy the data to raft storage"),
    ):
        result = caveau(*flags, source, stdin=keys)
        assert result.code == 1
        assert message in " ".join(result.err.split())
        assert "Nothing was migrated" in result.err
