"""Fixtures that run agents in threads of the test process, against a real server."""

from __future__ import annotations

import contextlib
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from threading import Thread
from typing import Any

import pytest
from caveau.agent.load import load
from caveau.agent.run import Agent
from caveau.testing import Server
from caveau.tests.auth.loopback import only_loopback

PATIENCE = 120.0  # reached only if a test fails


def until(condition: Callable[[], Any]) -> Any:
    """Poll ``condition`` until it returns a truthy value, and return that value."""
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        with contextlib.suppress(FileNotFoundError):
            if value := condition():
                return value
        time.sleep(0.01)
    raise AssertionError(f"{condition} took too long")


def set_ahead(monkeypatch: pytest.MonkeyPatch) -> None:
    """Move the system clock two hours forward, as happens when a clock that was wrong at boot is corrected."""
    now = time.time
    monkeypatch.setattr("caveau.agent.lifetimes.time.time", lambda: now() + 7200)


def looked_up(server: Server, token: str) -> dict[str, Any]:
    """Return the lookup data of a token, or an empty dict if it has expired, which can happen on a busy machine."""
    try:
        return server.write("auth/token/lookup", {"token": token})["data"]
    except RuntimeError:
        return {}


@contextlib.contextmanager
def running(command: list[str], **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Start a process and terminate it when the block exits."""
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


class Home:
    """A directory that holds the files of an agent."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def write(self, name: str, text: str) -> Path:
        path = self.folder / name
        path.write_text(text)
        return path

    def read(self, name: str) -> str:
        return (self.folder / name).read_text()

    @contextlib.contextmanager
    def agent(self, config: str, suffix: str = "hcl") -> Iterator[Agent]:
        """Run an agent for the duration of the block. ``$HOME`` in ``config`` is replaced with this directory."""
        path = self.write(f"agent.{suffix}", config.replace("$HOME", str(self.folder)))
        agent = Agent(load([str(path)]), "")
        threads = [Thread(target=agent.work, args=part) for part in agent.parts.items()]
        for thread in threads:
            thread.start()
        try:
            yield agent
        finally:
            for part in agent.parts.values():
                part.stop()
            for thread in threads:
                thread.join(PATIENCE)


METADATA = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "AZURE_POD_IDENTITY_AUTHORITY_HOST", "GCE_METADATA_HOST")


@pytest.fixture(autouse=True)
def _no_cloud() -> Iterator[None]:
    """Prevent agents from contacting the metadata service of this machine or any other host."""
    with only_loopback(**dict.fromkeys(METADATA, "")):
        yield


@pytest.fixture
def home(tmp_path: Path) -> Home:
    return Home(tmp_path)
