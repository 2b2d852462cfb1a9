"""For any policies, a webhook gets the same events as a live subscription of its owner."""

import asyncio
import json
import random

import pytest
from caveau.common.errors import PermissionDenied
from caveau.server.events import subscription
from caveau.server.namespaces.events import Event
from caveau.tests.server.events.webhooks.conftest import HOOK, wait_for_pending, write

ROUNDS = 20  # Per seed.
LAST = 'path "kv-v2/data/last" { capabilities = ["list", "subscribe"] subscribe_event_types = ["*"] }'
APPROVED = 'factor "x" { %s identity { group_names = ["managers"] } }'
TYPES = ("*", "kv-v2/data-*", "kv-v2/data-delete")
FILTER = 'list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"'


def random_rule(rng, path):
    """Generate a random policy rule that often allows events about ``path``."""
    capabilities = [word for word in ("read", "list", "subscribe") if rng.random() < 0.85] or ["deny"]
    extras = [f"subscribe_event_types = {json.dumps([rng.choice(TYPES)])}"]
    if rng.random() < 0.3:
        controlled = f"controlled_capabilities = {json.dumps([rng.choice(capabilities)])}"
        extras.append(f"control_group {{ {APPROVED % rng.choice((controlled, ''))} }}")
    if "list" in capabilities and rng.random() < 0.3:
        extras.append(FILTER)
    return f'path "{path}" {{ capabilities = {json.dumps(capabilities)} {" ".join(extras)} }}'


def subscribe(rng):
    """Generate a random rule for subscriptions, which may require parameters or approval."""
    limits = ('required_parameters = ["filter"]', 'allowed_parameters = { "json" = [] }',
              f"control_group {{ {APPROVED % ''} }}")  # fmt: skip
    path = f"sys/events/subscribe/{rng.choice(('*', 'kv*'))}"
    return f'path "{path}" {{ capabilities = ["read"] {rng.choice(("", "", "", *limits))} }}'


async def collect_live_events(server, token, types, filter):
    """Subscribe, and return a task that collects the type and path of each event before the one for ``last``."""
    data = {"json": "true"} | ({"filter": filter} if filter else {})
    stream = (await server.call("read", f"sys/events/subscribe/{types}", data, token)).stream

    async def collect():
        events = []
        async for line in stream:
            if line:
                event = Event.load(line)
                if event.path.endswith("last"):
                    return events
                events.append((event.type, event.path))
        raise AssertionError("the subscription has ended")

    return asyncio.create_task(collect())


@pytest.mark.parametrize("seed", range(3))
async def test_a_webhook_gets_what_its_owner_would(server, receiver, monkeypatch, seed):
    monkeypatch.setattr(subscription, "_TOKEN_CHECK_INTERVAL_SECONDS", 0.01)
    rng, compared = random.Random(seed), 0
    manage = 'path "sys/events/webhooks/*" { capabilities = ["create", "read", "update"] }'
    for number in range(ROUNDS):
        paths = [random_rule(rng, f"kv-v2/data/{name}") for name in ("a", "b", "c*", "c/d", "+/e")]
        policy = " ".join((manage, subscribe(rng), LAST, *paths))
        await server.policy(f"p{number}", policy)
        token = await server.token([f"p{number}"])
        types, filter = rng.choice(("*", "kv*", "kv-v2/data-write")), rng.choice(("", 'data_path != "x"'))
        hook = {"url": receiver.url, "event_types": types, "filter": filter, "take_over": True, "secret": ""}
        try:
            expected = await collect_live_events(server, token, types, filter)
        except PermissionDenied:
            with pytest.raises(PermissionDenied):
                await server.call("update", HOOK, hook, token)
            continue
        await server.call("update", HOOK, hook, token)
        await asyncio.sleep(0)  # the subscription begins
        for name in ("a", "b", "c", "c/d", "c/e", "last"):
            await write(server, name)
            await server.call("delete", f"kv-v2/data/{name}")
        posted = []
        while not posted or not posted[-1][1].endswith("last"):
            event = Event.load((await receiver.next()).body)
            posted.append((event.type, event.path))
        assert posted[:-1] == await expected, policy
        compared += len(posted)
        await wait_for_pending(server, 0)
        await server.call("delete", HOOK)
        while not receiver.posted.empty():
            receiver.posted.get_nowait()
    assert compared > ROUNDS


async def test_a_rule_for_any_spelling_of_a_name_applies(server, receiver):
    await server.call("update", "sys/mounts/ldap", {"type": "ldap"})
    subscribe = 'capabilities = ["list", "subscribe"] subscribe_event_types = ["*"]'
    rules = f"""
        path "sys/events/*" {{ capabilities = ["create", "read"] }}
        path "ldap/role/a*" {{ {subscribe} }}
        path "ldap/role/Admin" {{ capabilities = ["deny"] }}
        path "ldap/role/Team-*" {{ {subscribe} }}
    """
    await server.policy("p", rules + LAST)
    token = await server.token(["p"])
    await server.call("update", HOOK, {"url": receiver.url, "event_types": "*"}, token)
    received = await collect_live_events(server, token, "*", "")
    await asyncio.sleep(0)  # the subscription begins
    role = {"creation_ldif": "dn: cn=x\nobjectClass: top\n", "deletion_ldif": "dn: cn=x\nchangetype: delete\n"}
    for name in ("Admin", "Team-1"):
        await server.call("update", f"ldap/role/{name}", role)
    await server.call("update", "kv-v2/data/last", {"data": {}})
    assert [path for _, path in await received] == ["ldap/role/team-1"]
    assert Event.load((await receiver.next()).body).path == "ldap/role/team-1"
