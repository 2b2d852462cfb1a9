"""A server with a KV mount of each version, and shortcuts for tests of grants."""

import json

from caveau.common.errors import NotFound, PermissionDenied
from caveau.tests.server.harness import Server


def rules(**capabilities_by_path):
    return "".join(
        f'path "{path}" {{ capabilities = {json.dumps(words.split())} }}\n'
        for path, words in capabilities_by_path.items()
    )


class GrantsServer(Server):
    async def start(self):
        await super().start()
        for version in "12":
            await self.call("update", f"sys/mounts/v{version}", {"type": "kv", "options": {"version": version}})
        await self.call("update", "auth/token/roles/users", {"allowed_entity_aliases": ["*"]})
        return self

    async def put(self, *names):
        """Write a secret with each name to both KV mounts."""
        for name in names:
            await self.call("update", f"v1/{name}", {"a": "b"})
            await self.call("update", f"v2/data/{name}", {"data": {"a": "b"}})

    async def user(self, name, rules=""):
        """Create an entity, and return a token for it."""
        data = {"entity_alias": name, "policies": ["default"]}
        auth = (await self.call("update", "auth/token/create/users", data)).auth
        if rules:
            await self.policy(name, rules)
        await self.call("update", f"identity/entity/id/{auth['entity_id']}", {"name": name, "policies": [name]})
        return auth["client_token"]

    async def group(self, name, *members):
        ids = [(await self.call("read", f"identity/entity/name/{member}")).data["id"] for member in members]
        await self.call("update", "identity/group", {"name": name, "member_entity_ids": ids})

    async def grant(self, name, grants, kind="entity", **params):
        return await self.call("patch", f"sys/grants/{kind}/name/{name}", {"grants": grants, **params})

    async def grants(self, name):
        return (await self.call("read", f"sys/grants/entity/name/{name}")).data["grants"]

    async def move(self, source, target, token=None, **params):
        return await self.call("update", "sys/move", {"from": source, "to": target, **params}, token)

    async def allows(self, token, op, path, data=None, **options):
        """Return whether ``token`` is authorized for the request. A 404 counts as authorized."""
        try:
            await self.call(op, path, data, token, **options)
        except PermissionDenied:
            return False
        except NotFound:
            pass
        return True
