"""Requests without a valid token cannot fill the audit log or the server's log."""

import logging
from contextlib import suppress

import pytest
from caveau.common.errors import CaveauError
from caveau.tests.server.identity.accounts import PASSWORD, add_user

OUTSIDE = {"remote_address": "203.0.113.5", "login_listener": True}


async def send(server, path, data, token="", **fields):
    with suppress(CaveauError):
        await server.call("update", path, data, token, **fields)


@pytest.mark.parametrize("options", [{}, {"log_raw": "true"}])
@pytest.mark.parametrize("token", ["", "invalid", "wrapping"])
async def test_an_entry_has_a_fixed_size(audited, options, token):
    if token == "wrapping":
        token = (await audited.server.call("read", "sys/internal/ui/mounts", token="", wrap_ttl=60)).wrap_info.token
    await add_user(audited.server, "ann")
    await audited.enable(**options)
    for name, password, padding, headers in (
        ("ann", PASSWORD, {f"{number}{'k' * 990}": 1 for number in range(50)}, {}),
        ("ann", "wrong", {"a": ["b"] * 50_000}, {}),
        ("ann", "wrong", {"a": "b" * 50_000}, {"user-agent": "c" * 50_000}),
        ("n" * 4000, "wrong", {}, {}),
    ):
        audited.memory.written.clear()
        await send(
            audited.server, f"auth/userpass/login/{name}", {"password": password, **padding}, token, headers=headers
        )
        assert [len(line) < 3500 for line in audited.memory.written] == [True, True]


async def test_a_large_public_response_has_a_fixed_size_too(audited):
    await audited.enable()
    await audited.server.call("read", "sys/internal/specs/openapi", token="")
    assert len(audited.memory.written[-1]) < 3500


async def test_an_ordinary_login_and_a_large_request_with_a_token_are_complete(audited):
    await add_user(audited.server, "ann")
    await audited.enable()
    await send(audited.server, "auth/userpass/login/ann", {"password": PASSWORD})
    assert list(audited.last()["request"]["data"]) == ["password"]
    await audited.server.call("update", f"cubbyhole/{'a' * 600}", {str(number): "a" for number in range(100)})
    assert (len(audited.last()["request"]["data"]), len(audited.last()["request"]["path"])) == (100, 610)


async def test_only_a_flood_of_requests_that_are_refused_unchecked_is_summarized(audited, caplog):
    server = audited.server
    await add_user(server, "ann")
    await audited.enable()
    audited.memory.written.clear()
    caplog.set_level(logging.INFO, "caveau.server.login")
    for number in range(20 + 100 + 50):  # The address is blocked after 20.
        await send(server, f"auth/userpass/login/user{number}", {"password": "wrong" * (number % 2)}, **OUTSIDE)
    assert (len(audited.entries()), caplog.messages.count("login failed")) == (2 * 120, 120)
    elsewhere = OUTSIDE | {"remote_address": "203.0.113.6"}
    for password in ("wrong", PASSWORD):
        await send(server, "auth/userpass/login/ann", {"password": password}, **elsewhere)
    await send(server, "sys/mounts/a", {}, "revoked")
    await send(server, "sys/mounts/a", {}, server.root, **OUTSIDE)
    assert (len(audited.entries()), caplog.messages.count("login failed")) == (2 * 124, 121)
    server.core.pipeline._failed_logins._unchecked.flush()
    assert caplog.records[-1].values == {"count": 50, "addresses": "203.0.113.5"}
    await server.seal()
    (summary,) = [entry["request"] for entry in audited.entries() if entry["request"]["path"] == "sys/audit/summary"]
    assert summary["data"] == {"refused_requests": "50", "remote_addresses": ["203.0.113.5"], "login_listener": True}
