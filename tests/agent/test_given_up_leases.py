"""The agent logs each lease and token that it gives up, with the reason."""

import json
import logging

import pytest
from caveau.agent.config import TemplatesConfig
from caveau.agent.persistence import Persistence
from caveau.agent.proxy.cache import LeaseCache
from caveau.agent.proxy.static_cache import StaticSecretCache
from caveau.agent.proxy.upstream import Reply
from caveau.agent.sources import Key, Sources
from caveau.cli.http.client import Client
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address

from .test_copies import FakeServer


@pytest.fixture
def given_up(caplog):
    caplog.set_level(logging.INFO, "caveau.agent")
    return lambda: [record.values for record in caplog.records if record.msg.startswith("giving up")]


def reply(status=200, **body):
    return Reply(status, {}, json.dumps(body).encode())


async def test_the_cache_logs_a_rejected_token_and_the_lease_that_it_created(given_up):
    peer, now = FakeServer(), 0.0
    cache = LeaseCache(peer.send, Persistence(), StaticSecretCache(peer.send, 0, True), cache_dynamic=True)
    cache.clock = lambda: now
    auth = {"client_token": "pod", "accessor": "a1", "lease_duration": 60, "renewable": True}
    cache.handle_response(b"login", "/v1/auth/kubernetes/login", {}, "", b"", reply(auth=auth))
    lease = reply(lease_id="db/1", lease_duration=3600, renewable=True)
    cache.handle_response(b"user", "/v1/db/creds/app", {}, "pod", b"", lease)

    now, peer.next_reply = 45, None
    await cache.renew()
    assert given_up() == []
    now, peer.next_reply = 55, reply(400, errors=["the account has been deleted"])
    await cache.renew()
    assert given_up() == [
        {"accessor": "a1", "reason": "the renewal failed with 400: the account has been deleted"},
        {"lease_id": "db/1", "reason": "the agent has given up the token that created it"},
    ]


@pytest.mark.parametrize("reason", ["the renewal failed", "does not extend it", "a new token", "no template uses it"])
def test_a_template_logs_the_secret_that_it_gives_up(caveau, given_up, reason):
    now = 0.0
    client = Client(Settings(parse_address(caveau.address), token=caveau.token))
    sources = Sources(client, TemplatesConfig(), clock=lambda: now)
    renewable = "false" if reason == "does not extend it" else "true"
    key = Key("secret", "auth/token/create", (("ttl", "1h"), ("renewable", renewable)))
    auth = sources.get(key).fields["Auth"].fields
    if reason == "a new token":
        sources.set_token("new")
    elif reason == "no template uses it":
        sources.evict_unused(set())
    else:
        caveau.write("auth/token/revoke", {"token": auth["ClientToken"]})
        now = 3600
        assert list(sources.refresh(pytest.fail)) == [(key, True)]
    (line,) = given_up()
    assert line["accessor"] == auth["Accessor"]
    assert reason in line["reason"]
