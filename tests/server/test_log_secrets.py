"""No secret in a request reaches the log, even at the most verbose level."""

import logging
from dataclasses import replace

import pytest
from caveau.common.logs import log_levels
from caveau.common.logs.log_levels import TRACE
from caveau.tests.server.overhttp import serving

SECRETS = ("planted-value", "planted-password", "planted-query", "planted-broken", "planted-header")


@pytest.fixture
def lines(caplog):
    """A function that returns the text and attributes of every log record so far."""
    before = log_levels.server_level()
    log_levels.set_server_level(TRACE)
    caplog.set_level(1)
    yield lambda: "\n".join(f"{record.getMessage()} {record.__dict__}" for record in caplog.records)
    log_levels.set_server_level(before)
    logging.getLogger("caveau").setLevel(logging.NOTSET)


async def test_no_secret_of_a_request_is_logged(server, lines):
    server.core.config = replace(server.core.config, log_requests_level="trace")
    async with serving(server) as client:
        await client.request("POST", "/v1/sys/mounts/kv", {"type": "kv", "options": {"version": "2"}})
        await client.request("POST", "/v1/kv/data/a", {"data": {"x": "planted-value"}})
        await client.request("POST", "/v1/sys/auth/userpass", {"type": "userpass"})
        await client.request("POST", "/v1/auth/userpass/users/u", {"password": "planted-password"})
        login = await client.request("POST", "/v1/auth/userpass/login/u", {"password": "planted-password"}, token="")
        await client.request("POST", "/v1/auth/userpass/login/u", {"password": "planted-password-wrong"}, token="")
        await client.request("GET", "/v1/kv/data/a?version=planted-query")
        await client.request("POST", "/v1/kv/data/a", b'{"planted-broken": ')
        await client.request("GET", "/v1/kv/data/a", token="hvs.planted-header")
        await client.request("POST", "/v1/sys/unseal", {"key": "planted-value"})
        wrapped = await client.request("GET", "/v1/kv/data/a", x_vault_wrap_ttl="60")
        await client.request("POST", "/v1/sys/wrapping/unwrap", token=wrapped.json["wrap_info"]["token"])
        credentials = [
            login.json["auth"]["client_token"],
            wrapped.json["wrap_info"]["token"],
            server.root,
            *server.keys,
        ]
    await server.seal()
    text = lines()
    assert "completed_request" in text
    assert text.count("request_id") >= 12
    for secret in (*SECRETS, *credentials):
        assert secret not in text, secret
