"""The server imports aiohttp without its client. Each test uses a subprocess, because imports cannot be undone."""

from __future__ import annotations

import subprocess
import sys

SERVER = """
import sys
import caveau.server.http.listeners, caveau.server.process.edge.edge
for name in ("aiohttp.client", "aiohttp.web_protocol", "logging.handlers"):
    assert name not in sys.modules, f"{name} came in"
from aiohttp import web
"""
CLIENT = """
import aiohttp
assert aiohttp.ClientSession.__module__ == "aiohttp.client"
from aiohttp import ClientTimeout
assert aiohttp.web.Response is web.Response
assert aiohttp.__version__
try:
    aiohttp.no_such_name
except AttributeError:
    pass
else:
    raise AssertionError
"""
LATE = """
import sys
import aiohttp
import caveau.server.http.listeners
assert sys.modules["aiohttp"] is aiohttp
"""


def assert_runs(code: str) -> None:
    process = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr


def test_the_server_does_without_the_client():
    assert_runs(SERVER)


def test_a_plug_in_that_needs_the_client_gets_it():
    assert_runs(SERVER + CLIENT)


def test_the_version_is_known_before_anything_else():
    assert_runs("import caveau.server.http.listeners, aiohttp; assert aiohttp.__version__")


def test_an_already_imported_aiohttp_is_left_alone():
    assert_runs(LATE)
