"""Redirects of the heartbeat URL."""

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from caveau.server.notifications import heartbeat


@pytest.mark.parametrize(("location", "content_type", "is_sent"), [
    ("/login?next=/check", "text/html", False), ("/check/", "text/html", True), ("/ping/long", "text/plain", True),
])  # fmt: skip
async def test_a_login_page_is_not_a_monitor(monkeypatch, location, content_type, is_sent):
    async def respond(request):
        if request.path == "/check":
            return web.Response(status=302, headers={"Location": location})
        return web.Response(text="OK", content_type=content_type)

    monkeypatch.setattr(heartbeat, "_TIMEOUT_SECONDS", 120)  # The machine may be busy.
    async with RawTestServer(respond) as monitor:
        error = await heartbeat.send_heartbeat(str(monitor.make_url("/check")))
    assert error == "" if is_sent else "redirects to a web page" in error
