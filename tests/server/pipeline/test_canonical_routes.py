"""Tries every spelling of a name on every route of the route table.

The test token is allowed everything except access to the object named ``probe``. No other spelling may reach that
object, so these tests fail if a handler normalizes a name itself, after the ACL check.
"""

import json
import re
from contextvars import ContextVar

import pytest
from caveau.common.errors import CaveauError, PermissionDenied
from caveau.framework.routes import captures
from caveau.server.mounts import plugins
from caveau.storage.transactions.store import Store, Transaction
from caveau.tests.server.harness import Server

for device in plugins.installed("audit"):  # Importing reads files, which tests must not do on the event loop.
    plugins.load("audit", device)

NAME, DENIED = "probe", "denied"
IN_REQUEST = ContextVar("in_request", default=False)
SPELLINGS = (
    "PROBE", "Probe", "probe ", " probe", "probe/", "/probe", "probe//", "probe/ ", "probe /", "probe / ", "probe\t",
    "probe\n", "probe\x00", "probe\xa0", "probe\u200b", "ｐｒｏｂｅ", "próbe", "pro\u0301be", "./probe", "probe/.",
    "x/../probe", "%70robe", "probe.",
)  # fmt: skip
ENGINES = [f"{name}/" for name in (*plugins.installed("secret"), "kv-v2")]
AUTH_METHODS = [f"auth/{name}/" for name in (*plugins.installed("auth"), "token")]
BODY = {"type": "kv", "policy": "# changed", "password": "changed", "data": {"a": "b"}, "values": "changed",
        "description": "changed", "custom_metadata": {"a": "changed"}, "rate": 1e9, "input": "eA==",
        "generate_signing_key": False}  # fmt: skip
SELECTORS = {"kind": "users", "list": "identity-accesslist", "type": "secret"}
"""Captures that select a part of the API, with a value that leads to the code that uses the other captures."""
EVERYTHING = 'path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"] }\n'


@pytest.fixture
async def server():
    server = await Server(raw_storage_endpoint=True).start()
    await server.policy("almost-all", EVERYTHING)
    server.restricted = await server.token(["almost-all"])
    yield server
    await server.core.stop()


@pytest.fixture
def touched(monkeypatch):
    """The storage keys that requests have read, listed or written, without those of background tasks."""
    keys = set()

    def record(kind, method):
        original = getattr(kind, method)

        def recording(self, key="", *args, **kwargs):
            if IN_REQUEST.get() and "/core/path-" not in key:  # ``path_conflict_key`` is only a lock for a whole folder
                keys.add(key)
            return original(self, key, *args, **kwargs)

        monkeypatch.setattr(kind, method, recording)

    for method in ("get", "list"):
        record(Store, method)
    for method in ("get", "list", "put", "delete"):
        record(Transaction, method)
    return keys


def fill_route(template, capture, name):
    """Return a path of the route, with ``name`` as one of its captures. Other optional parts are left out."""
    plain = re.sub(r"\[(.*?)\]", lambda optional: optional[1] if "{" + capture in optional[1] else "", template)
    return re.sub(r"\{(\w+)(?::\w+)?\}", lambda m: name if m[1] == capture else SELECTORS.get(m[1], "other"), plain)


async def deny(server, op, path):
    await server.policy("almost-all", f'{EVERYTHING}path "{path}" {{ capabilities = ["deny"] }}')
    with pytest.raises(PermissionDenied):
        await server.call(op, path, BODY, server.restricted)


async def attempt(server, op, path, token=None):
    """Send a request and return its response data, ``DENIED`` if access is denied, or None on any other error."""
    before = IN_REQUEST.set(True)
    try:
        return (await server.call(op, path, {} if op in ("read", "list", "scan") else BODY, token)).data
    except CaveauError as error:
        return DENIED if isinstance(error, PermissionDenied) else None
    finally:
        IN_REQUEST.reset(before)


@pytest.mark.advisory("HCSEC-2026-43", "CVE-2026-89322", "GHSA-fg5x-7whg-6c28", "GHSA-736f-82w7-hj22")
@pytest.mark.parametrize("point", ["sys/", "identity/", *ENGINES, *AUTH_METHODS])
async def test_no_spelling_reaches_the_storage_of_a_denied_name(server, touched, point):
    if server.tenant.router.get(point) is None:
        table = "" if point.startswith("auth/") else "mounts/"
        await server.call("update", f"sys/{table}{point[:-1]}", {"type": point.split("/")[-2]})
    tried = 0
    for route in server.tenant.router[point].engine.routes:
        for capture in sorted(set(captures(route.template)) - SELECTORS.keys()) if route.auth else ():

            async def keys_of(name, token=None, route=route, capture=capture):
                touched.clear()
                result = await attempt(server, route.op, point + fill_route(route.template, capture, name), token)
                return set() if result == DENIED else set(touched)

            await deny(server, route.op, point + fill_route(route.template, capture, NAME))
            # In "hmac/probe/ ", the space is the optional next capture, so this is another path for the same name.
            spellings = [name for name in SPELLINGS if "[/" not in route.template or not name.startswith("probe/")]
            reached = {spelling: await keys_of(spelling, server.restricted) for spelling in spellings}
            own_keys = await keys_of(NAME) - await keys_of("another")
            leaks = {name: keys & own_keys for name, keys in reached.items() if keys & own_keys}
            assert not leaks, (route.op, route.template)
            tried += bool(own_keys)
    assert tried or not any(route.auth and "{" in route.template for route in server.tenant.router[point].engine.routes)


MARKER = "123454321"
IN_MEMORY = {
    "sys/mounts/probe": {"type": "kv", "description": MARKER},
    "sys/auth/probe": {"type": "userpass", "description": MARKER},
    "sys/audit/probe": {"type": "file", "description": MARKER, "options": {"file_path": "discard"}},
    "sys/namespaces/probe": {"custom_metadata": {"a": MARKER}},
    "sys/quotas/rate-limit/probe": {"rate": int(MARKER)},
    "sys/config/ui/headers/probe": {"values": MARKER},
    "sys/config/auditing/request-headers/probe": {"hmac": True},
}
"""Objects that the server does not find by a storage key of their own, so they have to exist for the test."""


@pytest.mark.advisory("HCSEC-2026-43", "CVE-2026-89322", "GHSA-fg5x-7whg-6c28", "GHSA-736f-82w7-hj22")
@pytest.mark.parametrize("path", IN_MEMORY)
async def test_no_spelling_shows_or_changes_a_denied_object_of_the_server(server, path):
    async def state():
        directory = path.removesuffix("/probe")
        listed = await attempt(server, "read", directory) or {}
        return await attempt(server, "read", path), listed.get("probe/")

    await server.call("update", path, IN_MEMORY[path])
    before = await state()
    assert any(before)
    prefix = path.removeprefix("sys/").removesuffix(NAME)
    routes = [route for route in server.tenant.router["sys/"].engine.routes if route.template.startswith(prefix)]
    for route in routes:
        for capture in captures(route.template):
            await deny(server, route.op, "sys/" + fill_route(route.template, capture, NAME))
            for spelling in SPELLINGS:
                data = await attempt(
                    server, route.op, "sys/" + fill_route(route.template, capture, spelling), server.restricted
                )
                assert MARKER not in json.dumps(data), (route.op, route.template, spelling)
                assert await state() == before, (route.op, route.template, spelling)


async def test_normalization_is_idempotent(server):
    engines = [plugins.load(kind, name) for kind in ("secret", "auth") for name in plugins.installed(kind)]
    routes = [route for engine in (*engines, *(mount.engine for mount in server.tenant.router))
              for route in getattr(engine, "routes", ())]  # fmt: skip
    wires = [route.params.specs[name].wire for route in routes for name in route.normalized]
    normalizers = {wire.normalize for wire in wires if wire.normalize}
    assert len(normalizers) > 8
    for normalize in normalizers:
        for spelling in filter(str.isprintable, (*SPELLINGS, "007", "+7", "0x7", "İ", "ǅ", "x" * 300)):
            assert normalize(normalize(spelling)) == normalize(spelling), (normalize, spelling)
