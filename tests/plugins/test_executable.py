"""The verified copy of a plugin's binary."""

import hashlib
import os
from contextlib import closing
from types import SimpleNamespace

import pytest
from caveau.common.errors import (
    InvalidRequest,
)
from caveau.plugins import executable
from caveau.plugins.spec import PluginSpec


@pytest.fixture(params=["memory", "sandbox", "other system"])
def spec(request, tmp_path, monkeypatch):
    """A plugin, for each place in which the copy can be."""
    if request.param == "sandbox":
        monkeypatch.setattr(executable.ctypes, "CDLL", lambda _: SimpleNamespace(memfd_create=lambda *_: -1))
    elif request.param == "other system":
        monkeypatch.setattr(executable, "_IS_LINUX", False)
    (tmp_path / "binary").write_bytes(b"original")
    return PluginSpec("p", "secret", str(tmp_path / "binary"), hashlib.sha256(b"original").hexdigest())


def test_the_copy_does_not_change_with_the_binary(spec, tmp_path):
    with closing(executable.VerifiedExecutable(spec, str(tmp_path))) as copy:
        (tmp_path / "binary").write_bytes(b"replaced")
        assert os.pread(copy.descriptor, 100, 0) == b"original"


def test_a_replaced_binary_is_rejected(spec, tmp_path):
    (tmp_path / "binary").write_bytes(b"replaced")
    with pytest.raises(InvalidRequest, match="does not match the registered checksum"):
        executable.VerifiedExecutable(spec, str(tmp_path))


def test_a_missing_binary_is_rejected(spec, tmp_path):
    (tmp_path / "binary").unlink()
    with pytest.raises(InvalidRequest, match="cannot be read"):
        executable.VerifiedExecutable(spec, str(tmp_path))
