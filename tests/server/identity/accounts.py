"""Userpass users with entities, for the tests of sessions, invitations and offboarding."""

import bcrypt

PASSWORD = "a password"
_HASH = bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)).decode()  # the lowest cost keeps logins fast


async def add_user(server, name, rules="", **settings):
    """Create a user with an entity of the same name, and return the entity's ID."""
    if "userpass/" not in (await server.call("read", "sys/auth")).data:
        await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    accessor = (await server.call("read", "sys/auth")).data["userpass/"]["accessor"]
    await server.call("update", f"auth/userpass/users/{name}", {"password_hash": _HASH, **settings})
    if rules:
        await server.policy(name, rules.replace("ACCESSOR", accessor))
    entity = (await server.call("update", "identity/entity", {"name": name, "policies": [name]})).data["id"]
    alias = {"name": name, "mount_accessor": accessor, "canonical_id": entity}
    await server.call("update", "identity/entity-alias", alias)
    return entity


async def log_in(server, name, password=PASSWORD, **request_fields):
    response = await server.call("update", f"auth/userpass/login/{name}", {"password": password}, "", **request_fields)
    return response.auth["client_token"]


def allow(*paths):
    """Return rules that allow everything on these paths."""
    capabilities = '["create", "read", "update", "delete", "list", "sudo"]'
    return "".join(f'path "{path}" {{ capabilities = {capabilities} }}\n' for path in paths)
