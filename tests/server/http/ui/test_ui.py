"""The web UI's files are served at the right paths, and are built from the current sources."""

import gzip
import hashlib
import re
from pathlib import Path
from urllib.parse import urljoin

import caveau
from caveau.server.http.ui import files
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving

ROOT = Path(caveau.__file__).parent


async def test_the_ui_loads_nothing_from_other_origins():
    server = await Server(ui=True).start()
    await server.call("update", "sys/config/ui/headers/X-Own", {"values": ["a"]})
    async with serving(server) as client:
        for path in ("/ui/", "/ui/vault/auth/oidc/oidc/callback?code=x&state=y"):
            page = await client.request("GET", path, token="")
            assert page.headers["content-type"] == "text/html; charset=utf-8"
            assert page.headers["content-security-policy"].startswith("default-src 'none'; connect-src 'self'")
            assert page.headers["x-own"] == "a"
        loaded = re.findall(r'(?:src|href)="([^"]+)"', page.body.decode())
        assert len(loaded) == 3
        for reference in loaded:
            path = urljoin("/ui/vault/auth/oidc/oidc/callback", reference)
            file = await client.request("GET", path, token="")
            assert file.status == 200
            assert "immutable" in file.headers["cache-control"]
            packed = await client.request("GET", path, token="", accept_encoding="gzip, br")
            assert packed.headers["content-encoding"] == "gzip"
            assert gzip.decompress(packed.body) == file.body
        assert (await client.request("GET", "/ui/../pyproject.toml", token="")).status != 200
        assert (await client.request("GET", "/ui/none.js", token="")).status == 404
    await server.core.stop()


async def test_there_is_no_ui_unless_it_is_configured():
    server = await Server().start()
    async with serving(server) as client:
        response = await client.request("GET", "/ui/", token="")
        assert (response.status, b"set ui = true" in response.body) == (404, True)
    await server.core.stop()


def test_the_ui_is_built_from_the_current_sources():
    digest = hashlib.sha256()
    sources = [file for file in (ROOT / "ui" / "src").rglob("*") if file.is_file()]
    for file in (ROOT / "ui" / "index.html", ROOT / "cli/commands/kv_warnings.json", *sorted(sources, key=str)):
        digest.update(file.read_bytes())
    assert files.find("sources.txt").content.decode().strip() == digest.hexdigest(), "run: npm run build, in ui/"
