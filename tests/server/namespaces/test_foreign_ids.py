"""A namespace administrator can neither read nor change anything in other namespaces, even with all of their IDs.

The test sends random requests to every route of the namespace, using IDs, names and tokens of its parent, a sibling and
a child. All names and values contain a marker for their namespace, so that leaks can be found in responses.

``CAVEAU_GATE_REQUESTS`` sets the number of requests, and ``CAVEAU_SEED`` the random seed.
"""

import os
import random
import re
from typing import Any

import pytest
from caveau.common.errors import CaveauError
from caveau.tests.server.harness import Server

REQUESTS = int(os.environ.get("CAVEAU_GATE_REQUESTS", "600"))
SEED = int(os.environ.get("CAVEAU_SEED", "1"))

OWN, OTHERS = "own/", ("", "own/child/", "sibling/")
ENGINES = ("auth/approle", "auth/userpass", "mounts/kv", "mounts/kv-v2", "mounts/transit")
EVERYTHING = '["create", "read", "update", "patch", "delete", "list", "scan", "sudo"]'
# Endless streams, and the namespace lock, which would block the rest of the test.
SKIPPED_ROUTES = re.compile(r"sys/events/subscribe|sys/namespaces/api-lock")
# MFA methods of a parent namespace are usable in its children, which may therefore list them.
INHERITED = re.compile(r"identity/mfa/method")


class MarkedNamespace:
    """A namespace with an object of every kind. ``identifiers`` holds its IDs, names and tokens."""

    def __init__(self, server: Server, path: str) -> None:
        self._server = server
        self.path = path
        self.mark = f"mark-{path.strip('/').replace('/', '-') or 'root'}-"
        self.identifiers: list[str] = []

    async def call(self, op: str, path: str, data: dict[str, Any] | None = None, **options: Any) -> Any:
        """Send a request to this namespace, replacing ``MARK-`` in the path with its marker."""
        return await self._server.call(op, path.replace("MARK-", self.mark), data, namespace=self.path, **options)

    async def fill(self) -> None:
        mark = self.mark
        for engine in ENGINES:
            await self.call(
                "update", f"sys/{engine}", {"type": engine.partition("/")[2], "description": f"{mark}mount"}
            )
        webhook = {"url": f"https://{mark}host.test", "event_types": ["x"], "enabled": False}
        for path, data in {
            "kv/MARK-secret": {"x": f"{mark}value"},
            "kv-v2/data/MARK-secret": {"data": {"x": f"{mark}value"}},
            "transit/keys/MARK-key": {},
            "sys/policies/acl/MARK-policy": {"policy": f'path "{mark}path" {{ capabilities = ["read"] }}'},
            "auth/userpass/users/MARK-user": {"password": "x"},
            "auth/approle/role/MARK-role": {},
            "identity/oidc/key/MARK-key": {"allowed_client_ids": ["*"]},
            "identity/oidc/client/MARK-client": {"redirect_uris": ["https://a.test"], "assignments": ["allow_all"]},
            "sys/events/webhooks/MARK-hook": webhook,
            "sys/mounts/MARK-gone": {"type": "kv"},
        }.items():
            await self.call("update", path, data)
        await self.call("delete", "sys/mounts/MARK-gone")
        entity = (await self.call("update", "identity/entity", {"name": f"{mark}entity"})).data["id"]
        member = {"name": f"{mark}group", "member_entity_ids": [entity]}
        method = {"issuer": f"{mark}issuer", "method_name": f"{mark}method"}
        login = (await self.call("update", "auth/userpass/login/MARK-user", {"password": "x"}, token="")).auth
        token = (await self.call("update", "auth/token/create", {"meta": {"x": f"{mark}meta"}, "ttl": "1h"})).auth
        role = "auth/approle/role/MARK-role"
        secret_id = (await self.call("update", f"{role}/secret-id")).data
        self.identifiers = [
            entity,
            login["entity_id"],
            (await self.call("update", "identity/group", member)).data["id"],
            (await self.call("update", "identity/mfa/method/totp", method)).data["method_id"],
            (await self.call("read", "identity/oidc/client/MARK-client")).data["client_id"],
            (await self.call("read", "sys/auth/userpass")).data["accessor"],
            (await self.call("read", "sys/mounts/kv")).data["accessor"],
            *(await self.call("list", "sys/deletions")).data["keys"],
            *(auth[name] for auth in (login, token) for name in ("accessor", "client_token")),
            (await self.call("read", f"{role}/role-id")).data["role_id"],
            secret_id["secret_id"],
            secret_id["secret_id_accessor"],
            (await self.call("read", "kv/MARK-secret", wrap_ttl=3600)).wrap_info.accessor,
            f"{self.path}kv/",
            self.path,
        ]


@pytest.mark.slow
async def test_ids_from_other_namespaces_are_of_no_use(tmp_path):
    server = await Server(keep_deleted_for=3600).start()
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "audit")}})
    for path in ("own", "sibling", "own/child"):
        await server.call("update", f"{path.rpartition('/')[0]}/sys/namespaces/{path.rpartition('/')[2]}".lstrip("/"))
    own, others = MarkedNamespace(server, OWN), [MarkedNamespace(server, path) for path in OTHERS]
    for namespace in (own, *others):
        await namespace.fill()
    tenants = {
        path: await server.tenant.namespaces.tenant(server.tenant.namespaces.tree.by_path(path))
        for path in (OWN, *OTHERS)
    }
    routes = [
        (mount.point, route)
        for mount in tenants[OWN].router
        for route in mount.engine.routes
        if (mount.point != "sys/" or route.in_namespaces) and not SKIPPED_ROUTES.match(mount.point + route.template)
    ]
    mounts = ("sys", "identity", "auth", "kv", "kv-v2", "transit")
    rules = "\n".join(f'path "{mount}/*" {{ capabilities = {EVERYTHING} }}' for mount in mounts)
    foreign_ids = [identifier for namespace in others for identifier in namespace.identifiers]
    foreign = re.compile("|".join(namespace.mark for namespace in others))

    async def stored() -> dict[str, bytes]:
        """Return all storage entries of the other namespaces."""
        prefixes = tuple(tenants[path].namespace.prefix for path in OTHERS)
        return {key: value for key, value in (await server.plain()).items() if key.startswith(prefixes)}

    before, rng, successes, token = await stored(), random.Random(SEED), 0, ""
    for number in range(REQUESTS):
        if number % 100 == 0 or not await server.alive(token):
            await own.call("update", "sys/policies/acl/admin", {"policy": rules})
            token = (await own.call("update", "auth/token/create-orphan", {"policies": ["admin"]})).auth["client_token"]
        point, route = rng.choice(routes)
        template = re.sub(r"\[(.*?)\]", lambda part: part[1] * rng.randint(0, 1), route.template)
        path = point + re.sub(r"\{.*?\}", lambda _: rng.choice(foreign_ids), template)
        fields = [name for name in route.params.specs if f"{{{name}" not in template and rng.random() < 0.7]
        data = {name: rng.choice(foreign_ids) for name in fields}
        context = f"seed {SEED}, request {number}: {route.op} {path} {data}"
        try:
            response = await own.call(route.op, path, data, token=token)
            output = str((response.data, response.auth, response.warnings))
            successes += 1
        except CaveauError as error:
            output = str((error.messages, error.data))
        assert INHERITED.match(path) or not foreign.search(output), context
        if number % 20 == 19:
            assert await stored() == before, context
    assert successes > REQUESTS / 10
    await server.core.stop()
