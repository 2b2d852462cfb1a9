"""Every operation of every engine is denied without a token, or without a policy rule for its path."""

import json
import random
import re

import pytest
from caveau.common.errors import CaveauError, PermissionDenied
from caveau.framework.toolkit.kv_backend import noop_handler
from caveau.server.access.requests.request import ParentRequest
from caveau.server.mounts import plugins
from caveau.tests.server.harness import Server

ENGINES = tuple(name for name in plugins.installed("secret") if name != "cubbyhole")  # reads files
AUTH_METHODS = tuple(plugins.installed("auth"))


@pytest.fixture
async def server():
    server = await Server().start(ENGINES)
    for kind in AUTH_METHODS:
        await server.call("update", f"sys/auth/{kind}", {"type": kind})
    yield server
    await server.core.stop()


@pytest.mark.parametrize("holder", ["nobody", "somebody without rights"])
async def test_every_operation_needs_permission(server, holder):
    token = "" if holder == "nobody" else await server.token(["none"], no_default_policy=True)
    checked = 0
    for mount in server.tenant.router:
        for route in mount.engine.routes:
            if not route.auth or (route.any_token and token):
                continue  # Unauthenticated, or authorized through its subrequests.
            path = mount.point + re.sub(r"\{.*?\}", "x", re.sub(r"\[.*?\]", "", route.template))
            if path.startswith("sys/wrapping/"):  # a valid wrapping token is enough
                continue
            with pytest.raises(CaveauError) as denial:
                await server.call(route.op, path, token=token)
            assert type(denial.value) is PermissionDenied, (route.op, path, denial.value)
            checked += 1
    assert checked > 500


NOT_ONLY_IN_PATHS = {
    "sys/": {"url_lease_id"},  # lease_id in the body does the same
    "ssh/": {"issuer_name"},  # a new name
    "transit/": {"name", "version"},  # a backup also has a name, and all versions are exported without one
}
"""Optional parts of paths that requests can also have in their body."""


async def test_a_body_cannot_select_an_object_whose_path_a_policy_could_deny(server):
    """Otherwise, a caller with access to ``mfa/method/totp`` could delete ``mfa/method/totp/ID``."""
    checked = 0
    for mount in server.tenant.router:
        for route in mount.engine.routes:
            template = re.sub(r"\{.*?\}", "x", re.sub(r"\[.*?\]", "", route.template))
            if not route.auth or "[/{" not in route.template:
                continue
            path = template + "/" * (route.op in ("list", "scan"))
            matched, captures = mount.engine.match(route.op, path)
            for name in set(re.findall(r"\[/\{(\w+)", route.template)) - NOT_ONLY_IN_PATHS.get(mount.point, set()):
                params, _ = matched.params.load({name: "hidden"}, captures)
                assert getattr(params, name) != "hidden", (route.op, mount.point + route.template)
                checked += 1
    assert checked > 20


def random_policy(rng: random.Random, paths: list[str]) -> str:
    """Return a random policy whose rules match some of the paths, partly with wildcards."""
    rules = {}
    for path in rng.sample(paths, 100):
        parts = [part if not index or rng.random() < 0.7 else "+" for index, part in enumerate(path.split("/"))]
        start = path[: rng.randint(len(path) // 2, len(path))]
        rule = rng.choice((path, "/".join(parts), f"{start}*", "/".join(parts[:-1]) + "/*"))
        if rule.startswith("sys/") and rule.endswith("+/"):
            continue  # It decides only some operations on a mount's path, and one list cannot say which have sudo.
        words = ("create", "read", "update", "patch", "delete", "list", "sudo")
        rules[rule] = ["deny"] if rng.random() < 0.1 else rng.sample(words, rng.randint(2, len(words)))
    rules["sys/capabilities-self"] = ["update"]
    return "\n".join(f'path "{path}" {{ capabilities = {json.dumps(words)} }}' for path, words in rules.items())


@pytest.mark.parametrize("seed", range(5))
async def test_a_token_can_do_what_its_capabilities_say(server, seed):
    """The requests skip their handlers, so they change nothing."""
    routes = {}
    for mount in server.tenant.router:
        for route in mount.engine.routes:
            path = mount.point + re.sub(r"\{.*?\}", "x", re.sub(r"\[.*?\]", "", route.template))
            without_rules = not route.auth or route.any_token or path.startswith("sys/wrapping/")
            if not without_rules and not path.startswith("sys/raw"):  # disabled, so its existence check fails
                routes[route.op, path + "/" * (route.op in ("list", "scan"))] = route
    await server.policy("some", random_policy(random.Random(seed), sorted({path for _, path in routes})))
    token = await server.token(["some"])
    capabilities = (
        await server.call("update", "sys/capabilities-self", {"paths": [path for _, path in routes]}, token)
    ).data
    for (op, path), route in routes.items():
        allowed = True
        try:
            await server.call(op, path, token=token, parent=ParentRequest(server.tenant.store, None, noop_handler))
        except PermissionDenied:
            allowed = False
        except CaveauError:  # a parameter is missing
            pass
        needed = {"create" if route.exists else op, *(["sudo"] if route.sudo else [])}
        assert allowed == (needed <= set(capabilities[path])), (op, path, capabilities[path])
