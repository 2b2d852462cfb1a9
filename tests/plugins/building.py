"""Builds the test plugins, which are written in Go with Vault's SDK."""

import fcntl
import functools
import hashlib
import os
import subprocess
from pathlib import Path

import caveau
from caveau.plugins import Kind, PluginSpec
from caveau.tests.support.tools import require

_BUILD_DIRECTORY = Path(caveau.__file__).parent / ".venv" / "plugins"


@functools.cache
def build(source_name: str) -> tuple[str, str]:
    """Build the Go module in this subdirectory if its source has changed. Return the binary's path and SHA-256."""
    require("go")
    source = Path(__file__).with_name(source_name)
    source_hash = hashlib.sha256(b"".join(file.read_bytes() for file in sorted(source.iterdir())))
    binary = _BUILD_DIRECTORY / source_hash.hexdigest()[:16]
    _BUILD_DIRECTORY.mkdir(parents=True, exist_ok=True)
    with open(_BUILD_DIRECTORY / "lock", "w") as lock:  # the tests run in several processes
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not binary.exists():
            partial = binary.with_suffix(".new")
            subprocess.run(["go", "build", "-ldflags=-s -w", "-o", partial, "."], cwd=source, check=True, timeout=600)
            partial.rename(binary)
    return str(binary), hashlib.sha256(binary.read_bytes()).hexdigest()


def install(directory: Path, *packages: str) -> None:
    """Build third-party binaries, such as ``example.com/module/cmd/name@v1.0.0``. This takes a minute."""
    for package in packages:
        subprocess.run(["go", "install", package], env=os.environ | {"GOBIN": str(directory)}, check=True, timeout=600)


def rooms(kind: Kind = "secret", *environment: str) -> PluginSpec:
    """Return the specification of the main test plugin, which hands out keys for rooms."""
    return PluginSpec("rooms", kind, *build("program"), args=(kind,), environment=environment)
