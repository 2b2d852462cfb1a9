"""Compares the server's decision about every KV operation with a model of what the UI promises about grants."""

import random

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.framework.toolkit.kv_backend import noop_handler
from caveau.server.access.requests.request import ParentRequest
from caveau.tests.server.identity.grants.harness import GrantsServer

SEGMENTS = [
    "a", "ab", "A", "a ", " ", "*", "a*", "+", "+a", "{{identity.entity.name}}", "{{ .key }}", "}", "\\", "%2F", "data",
    'x" { capabilities = ["read"] } path "*" { capabilities = ["sudo"] } path "y', "\u00e9", "e\u0301", "\U0001f511",
]  # fmt: skip
ALLOWS = {"reader": {"read"}, "editor": {"read", "write", "change"}, "writer": {"write"}}


def model(holders, action, name):
    """Return whether the model allows ``action`` on ``name``.

    ``holders`` has one mapping from path to level for the user and one for each of their groups.
    """

    def level(grants, name):
        covering = [path for path in grants if path == name or (path[-1:] in ("", "/") and name.startswith(path))]
        return grants[max(covering, key=len)] if covering else None

    if action == "browse":  # a folder can be listed if it leads to something readable
        inside = [path for grants in holders for path in grants if path.startswith(name)]
        return any(model(holders, "read", path) for path in [name, *inside])
    return any(action in ALLOWS.get(level(grants, name), ()) for grants in holders)


ACTIONS = {
    "v1": {"read ": "read", "update ": "write", "delete ": "change", "list ": "browse", "scan ": "read"},
    "v2": {
        "read data/": "read", "update data/": "write", "patch data/": "change", "delete data/": "change",
        "read subkeys/": "read", "read metadata/": "read", "update metadata/": "change", "patch metadata/": "change",
        "delete metadata/": "change", "list metadata/": "browse", "scan metadata/": "read",
        "list detailed-metadata/": "browse", "scan detailed-metadata/": "read", "update delete/": "change",
        "update undelete/": "change", "update destroy/": "change", "update restore/": "change",
        "list deleted/": "browse", "read deleted/": "read", "delete deleted/": "change",
        "read config": None, "update config": None,
    },
}  # fmt: skip


@pytest.fixture
async def server():
    server = await GrantsServer().start()
    yield server
    await server.core.stop()


@pytest.mark.parametrize("mount", ACTIONS)
async def test_the_model_covers_every_route(server, mount):
    routes = [route for route in server.tenant.router[f"{mount}/"].engine.routes if not route.hidden]
    assert {f"{route.op} {route.template.partition('{')[0].replace('[', '')}" for route in routes} == {*ACTIONS[mount]}


@pytest.mark.parametrize("mount", ACTIONS)
@pytest.mark.parametrize("seed", range(12))
async def test_decisions_equal_the_model(server, mount, seed):
    rng = random.Random(seed)
    segments = ["a", *rng.sample(SEGMENTS, 3)]
    names = sorted({"/".join(rng.choices(segments, k=rng.randint(1, 3))) for _ in range(14)})
    folders = sorted({"", *(name[: end + 1] for name in names for end, char in enumerate(name) if char == "/")})
    stored = names[::2] + names[1::4]
    await server.put(*stored)
    token = await server.user("ann")
    holders = []
    for kind, holder in (("entity", "ann"), ("group", "family"), ("group", "strangers")):
        if kind == "group":
            await server.group(holder, *(["ann"] if holder == "family" else []))
        paths = rng.sample(folders, min(len(folders), rng.randint(0, 3))) + rng.sample(names, 2)
        holders.append({path: rng.choice(list(ALLOWS)) for path in paths})
        await server.grant(holder, {f"{mount}/{path}": level for path, level in holders[-1].items()}, kind)
    del holders[-1]  # ann is not a member
    with pytest.raises(InvalidRequest):
        await server.grant("ann", {f'{mount}/a"\n}}\npath "*': "editor"})

    without_effect = ParentRequest(server.tenant.store, None, noop_handler)
    for request, action in ACTIONS[mount].items():
        op, endpoint = request.split(" ")
        body = {"data": {}} if endpoint == "data/" else {"versions": [1]} if op == "update" else {}
        for name in [""] if action is None else folders if op in ("list", "scan") else names:
            allowed = await server.allows(token, op, f"{mount}/{endpoint}{name}", body, parent=without_effect)
            assert allowed == model(holders, action, name), (request, name, holders)
            if allowed and op in ("list", "scan") and endpoint != "deleted/":
                path = f"{mount}/{endpoint}{name}"
                expected = [
                    key
                    for key in await keys(server, op, path, None)
                    if model(holders, "browse" if key.endswith("/") else "read", name + key)
                ]
                assert await keys(server, op, path, token) == expected, (request, name, holders)

    readable = {f"{mount}/{name}" for name in stored if model(holders, "read", name)}
    assert set((await server.call("read", "sys/search", token=token)).data["keys"]) == readable
    other = "v1/" if mount == "v2" else "v2/data/"
    assert not any([await server.allows(token, "read", other + name) for name in names])
    assert not await server.allows(token, "read", "sys/mounts")


async def keys(server, op, path, token):
    try:
        return list(((await server.call(op, path, token=token)).data or {}).get("keys", ()))
    except NotFound:
        return []
