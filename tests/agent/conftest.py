"""Fixtures that run agents in threads of the test process, against a real server."""

import contextlib
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from threading import Thread
from typing import Any

import pytest
from caveau.agent.load import load
from caveau.agent.run import Agent
from caveau.testing import Server
from caveau.tests.auth.loopback import only_loopback

TIMEOUT_SECONDS = 120.0  # reached only if a test fails


def advance_system_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    """Move the system clock two hours forward, as happens when a clock that was wrong at boot is corrected."""
    now = time.time
    monkeypatch.setattr("caveau.agent.lifetimes.time.time", lambda: now() + 7200)


def lookup_token(server: Server, token: str) -> dict[str, Any]:
    """Return the lookup data of a token, or an empty dict if it has expired, which can happen on a busy machine."""
    try:
        return server.write("auth/token/lookup", {"token": token})["data"]
    except RuntimeError:
        return {}


@contextlib.contextmanager
def run_process(command: list[str], **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Start a process and terminate it when the block exits."""
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


class Home:
    """A directory that holds the files of an agent."""

    def __init__(self, folder: Path) -> None:
        self.directory = folder

    def write(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.write_text(text)
        return path

    def read(self, name: str) -> str:
        return (self.directory / name).read_text()

    @contextlib.contextmanager
    def agent(self, config: str, suffix: str = "hcl") -> Iterator[Agent]:
        """Run an agent for the duration of the block. ``$HOME`` in ``config`` is replaced with this directory."""
        path = self.write(f"agent.{suffix}", config.replace("$HOME", str(self.directory)))
        agent = Agent(load([str(path)]), "")
        threads = [Thread(target=agent.run_component, args=part) for part in agent.components.items()]
        for thread in threads:
            thread.start()
        try:
            yield agent
        finally:
            for part in agent.components.values():
                part.stop()
            for thread in threads:
                thread.join(TIMEOUT_SECONDS)


METADATA_VARIABLES = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "AZURE_POD_IDENTITY_AUTHORITY_HOST", "GCE_METADATA_HOST")


@pytest.fixture(autouse=True)
def _no_cloud() -> Iterator[None]:
    """Prevent agents from contacting the metadata service of this machine or any other host."""
    with only_loopback(**dict.fromkeys(METADATA_VARIABLES, "")):
        yield


@pytest.fixture
def home(tmp_path: Path) -> Home:
    return Home(tmp_path)
