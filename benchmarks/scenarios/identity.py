"""Entities, groups and the OIDC provider."""

from collections.abc import Iterator
from urllib.parse import urlencode

from session import Operation, Session, scenario


@scenario("Identity", 200, "entities and groups")
def identity(s: Session, size: int) -> Iterator[Operation]:
    accessor = s.enable_auth("userpass")
    entities = s.each(
        lambda n: s.put("identity/entity", name=f"e{n}", metadata={"n": str(n)})["data"]["id"], range(size)
    )
    s.each(
        lambda n: s.put("identity/entity-alias", name=f"a{n}", canonical_id=entities[n], mount_accessor=accessor),
        range(size),
    )
    groups = s.each(
        lambda n: s.put("identity/group", name=f"g{n}", member_entity_ids=entities[n : n + 3])["data"]["id"],
        range(size),
    )
    s.put("identity/group", name="all", member_entity_ids=entities)
    for path in ("entity/id", "entity/name", "entity-alias/id", "group/id", "group/name"):
        yield Operation(f"list {path}", lambda _, path=path: s.list(f"identity/{path}"))
    yield Operation("read an entity", lambda n: s.get(f"identity/entity/id/{entities[n % size]}"))
    yield Operation(
        "look up an alias",
        lambda n: s.put("identity/lookup/entity", alias_name=f"a{n % size}", alias_mount_accessor=accessor),
    )
    yield Operation("read a group", lambda n: s.get(f"identity/group/id/{groups[n % size]}"))
    yield Operation("read a group of all entities", lambda _: s.get("identity/group/name/all"))
    yield Operation(
        "change a member of that group", lambda n: s.put("identity/group/name/all", member_entity_ids=entities[n % 2 :])
    )
    yield Operation(
        "update an entity", lambda n: s.put(f"identity/entity/id/{entities[n % size]}", metadata={"v": str(n)})
    )
    yield Operation("create an entity", lambda n: s.put("identity/entity", name=f"new{n}"))
    yield Operation("create a group", lambda n: s.put("identity/group", name=f"new{n}", member_entity_ids=entities[:3]))
    yield Operation(
        "create a group of a quarter of the entities",
        lambda n: s.put("identity/group", name=f"large{n}", member_entity_ids=entities[::4]),
    )
    yield Operation(
        "delete an entity",
        lambda entity: s.delete(f"identity/entity/id/{entity}"),
        lambda n: s.put("identity/entity", name=f"old{n}")["data"]["id"],
    )
    yield Operation(
        "add or remove one member of the group of all",
        lambda n: s.put("identity/group/name/all", **{f"{('add', 'remove')[n % 2]}_member_entity_ids": entities[:1]}),
        only_caveau=True,
    )
    yield Operation("group list with the CLI", lambda _: s.cli("group", "list"), only_caveau=True)
    yield Operation("user list with the CLI", lambda _: s.cli("user", "list"), only_caveau=True)


def log_in_member(s: Session, groups: int) -> tuple[str, tuple[str, ...]]:
    """Log in a user who may do anything. Return the token and the IDs of the user's groups."""
    s.enable_auth("userpass")
    s.put("sys/policies/acl/all", policy='path "*" { capabilities = ["read", "update"] }')
    s.put("auth/userpass/users/ann", password="a long enough password", token_policies="all")
    auth = s.put("auth/userpass/login/ann", password="a long enough password")["auth"]
    members = [auth["entity_id"]]
    ids = s.each(
        lambda n: s.put("identity/group", name=f"g{n}", member_entity_ids=members)["data"]["id"], range(groups)
    )
    return auth["client_token"], ids


@scenario("OIDC", 10, "groups of a user")
def oidc(s: Session, size: int) -> Iterator[Operation]:
    token, _ = log_in_member(s, size)
    template, callback = '{"groups": {{identity.entity.groups.names}}}', "https://app.example.com/callback"
    s.put("identity/oidc/key/key", allowed_client_ids="*")
    s.put("identity/oidc/role/role", key="key", template=template)
    s.put("identity/oidc/scope/teams", template=template)
    s.put("identity/oidc/provider/main", allowed_client_ids="*", scopes_supported="teams")
    s.put("identity/oidc/client/app", redirect_uris=callback, assignments="allow_all")
    client = {name: s.get("identity/oidc/client/app")["data"][name] for name in ("client_id", "client_secret")}
    query = {
        "client_id": client["client_id"],
        "redirect_uri": callback,
        "response_type": "code",
        "scope": "openid teams",
    }

    def authorize(_: int) -> str:
        return str(s.get(f"identity/oidc/provider/main/authorize?{urlencode(query)}&state=a", token=token)["code"])

    def exchange(code: str) -> str:
        body = client | {"code": code, "grant_type": "authorization_code", "redirect_uri": callback}
        return str(s.call("POST", "identity/oidc/provider/main/token", body, token="")["access_token"])

    access_token = exchange(authorize(0))
    yield Operation("a request of the user", lambda _: s.get("auth/token/lookup-self", token=token))
    yield Operation("an identity token", lambda _: s.get("identity/oidc/token/role", token=token))
    identity_token = s.get("identity/oidc/token/role", token=token)["data"]["token"]
    yield Operation("introspect it", lambda _: s.put("identity/oidc/introspect", token=identity_token))
    yield Operation("read the keys", lambda _: s.get("identity/oidc/provider/main/.well-known/keys"))
    yield Operation("authorize", authorize)
    yield Operation("exchange a code", exchange, authorize)
    bearer = {"token": "", "Authorization": f"Bearer {access_token}"}
    yield Operation("read the user's info", lambda _: s.get("identity/oidc/provider/main/userinfo", **bearer))
