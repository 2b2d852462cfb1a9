"""Fixtures for tests that use a dev server in its own process. All tests can request them."""

import socket
import subprocess
from collections.abc import Iterator

import pytest
from caveau.tests.support import forked_commands
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server, clean_environment


@pytest.fixture
def api() -> Iterator[Api]:
    """A new dev server."""
    with caveau_server() as server:
        yield Api(server)


@pytest.fixture
def cli(api, tmp_path):
    """A function that runs a command against the server of ``api``, in its own process and in ``tmp_path``."""

    def run(*arguments, token="root"):
        variables = clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address, "VAULT_TOKEN": token}
        command = [*forked_commands.cli(), *arguments]
        return subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=120)

    return run


@pytest.fixture
def webhook_settings():
    """The settings of a webhook whose receiver rejects connections, so that its events stay pending."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield {"url": f"http://127.0.0.1:{reserved.getsockname()[1]}/", "event_types": ["kv-v2/data-write"]}
