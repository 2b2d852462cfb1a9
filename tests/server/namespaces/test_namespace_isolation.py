"""No operation crosses a namespace boundary during a long random walk with many tokens.

Every value that is written contains the name of its namespace, as does the name of every policy, mount, entity and
token. Everything in a response must belong to the namespace of the request, and the caller must belong to that
namespace or to an ancestor. Tokens are revoked and renewed only from their own namespace or from an ancestor. At the
end, each namespace's storage holds only its own data. ``CAVEAU_STEPS`` sets the length of each of the two walks.
"""

import asyncio
import os
import random
import re
from dataclasses import dataclass, field

import orjson
import pytest
from caveau.common.errors import CaveauError, PermissionDenied
from caveau.tests.server.harness import Server, SlowStore

STEPS = int(os.environ.get("CAVEAU_STEPS", "2000"))
CONCURRENCY = 8
MIN_TOKENS = 24
PATHS = ("red/", "red/inner/", "blue/")
MARK = re.compile(rb"mark-(root|red-inner|red|blue)-")


@dataclass(slots=True)
class Token:
    text: str
    accessor: str
    home: str
    parent: Token | None = None
    revoked: bool = False

    @property
    def is_valid(self) -> bool:
        return not self.revoked and (self.parent is None or self.parent.is_valid)


@dataclass(slots=True)
class Walk:
    server: Server
    rng: random.Random
    ids: dict[str, str] = field(default_factory=dict)
    tokens: list[Token] = field(default_factory=list)
    dead: list[Token] = field(default_factory=list)
    done: int = 0
    kinds: set[str] = field(default_factory=set)

    def mark(self, path: str) -> str:
        return f"mark-{path[:-1].replace('/', '-') or 'root'}-"

    async def begin(self) -> None:
        for path in PATHS:
            parent, _, name = path[:-1].rpartition("/")
            response = await self.server.call(
                "update", f"sys/namespaces/{name}", namespace=f"{parent}/" if parent else ""
            )
            self.ids[path] = response.data["id"]
        for path in ("", *PATHS):
            mark = self.mark(path)
            for mount in ("kv", f"{mark}mount"):
                await self.server.call("update", f"sys/mounts/{mount}", {"type": "kv-v2"}, namespace=path)
            rules = 'path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"] }'
            await self.server.call("update", f"sys/policies/acl/{mark}all", {"policy": rules}, namespace=path)
            for _ in range(6):
                await self.add_token(self.server.root, path)

    async def add_token(self, parent: str, path: str) -> None:
        """Create a token in the namespace ``path``, as a child of the token ``parent``."""
        body = {"policies": [f"{self.mark(path)}all"], "meta": {"mark": self.mark(path)}, "ttl": "10h"}
        response = await self.server.call("update", "auth/token/create", body, parent, namespace=path)
        self.tokens.append(Token(response.auth["client_token"], response.auth["accessor"], path))

    def address(self, target: str, path: str) -> tuple[str, str]:
        """Split ``target`` randomly between the namespace header and the request path, and return both."""
        cut = self.rng.choice([index for index in range(len(target) + 1) if index == 0 or target[index - 1] == "/"])
        return target[:cut], target[cut:] + path

    async def step(self) -> None:
        rng, actor, victim = self.rng, self.rng.choice(self.tokens), self.rng.choice(self.tokens)
        target = rng.choice(("", *PATHS))
        mark, n = self.mark(target), rng.randrange(20)
        mount = rng.choice(("kv", f"{mark}mount", f"{self.mark(rng.choice(PATHS))}mount"))
        kind = rng.choice((
            "read", "write", "write", "delete", "list", "token", "lookup", "accessor", "revoke", "renew", "policy",
            "policies", "mounts", "cubbyhole", "hole", "wrap", "capabilities", "entity", "accessors", "self",
        ))  # fmt: skip
        op, path, data, options = {
            "read": ("read", f"{mount}/data/{n}", {}, {}),
            "write": ("update", f"{mount}/data/{n}", {"data": {"value": f"{mark}{n}"}}, {}),
            "delete": ("delete", f"{mount}/metadata/{n}", {}, {}),
            "list": ("list", f"{mount}/metadata", {}, {}),
            "token": ("update", "auth/token/create", {"policies": [f"{mark}all"], "meta": {"mark": mark}}, {}),
            "lookup": ("update", "auth/token/lookup", {"token": victim.text}, {}),
            "accessor": ("update", "auth/token/lookup-accessor", {"accessor": victim.accessor}, {}),
            "revoke": ("update", "auth/token/revoke", {"token": victim.text}, {}),
            "renew": ("update", "auth/token/renew", {"token": victim.text}, {}),
            "policy": (
                "update",
                f"sys/policies/acl/{mark}{n}",
                {"policy": f'path "{mark}" {{}}'},
                {},
            ),
            "policies": ("list", "sys/policies/acl", {}, {}),
            "mounts": ("read", "sys/mounts", {}, {}),
            "cubbyhole": ("update", "cubbyhole/own", {"value": f"{mark}{n}"}, {}),
            "hole": ("read", "cubbyhole/own", {}, {}),
            "wrap": ("read", f"{mount}/data/{n}", {}, {"wrap_ttl": 60.0}),
            "capabilities": ("update", "sys/capabilities", {"token": victim.text, "paths": [f"kv/data/{n}"]}, {}),
            "entity": ("update", "identity/entity/name/" + f"{mark}{n}", {"metadata": {"mark": mark}}, {}),
            "accessors": ("list", "auth/token/accessors", {}, {}),
            "self": ("read", "auth/token/lookup-self", {}, {}),
        }[kind]
        header, full = self.address(target, path)
        self.done += 1
        if kind != "self" and not self.reaches(actor, target):
            with pytest.raises(PermissionDenied):
                await self.server.call(op, full, data, actor.text, namespace=header, **options)
            return
        try:
            response = await self.server.call(op, full, data, actor.text, namespace=header, **options)
        except CaveauError:
            return
        self.kinds.add(kind)
        self.check_response(kind, target, actor, victim, orjson.dumps([response.data, response.auth], default=str))
        if kind == "token":
            self.tokens.append(Token(response.auth["client_token"], response.auth["accessor"], target, actor))
        elif kind == "revoke" and victim.home.startswith(target):
            victim.revoked = True
            self.tokens = [token for token in self.tokens if token.is_valid] or self.tokens
            self.dead.append(victim)
        elif kind == "wrap" and response.wrap_info:
            fetched = await self.server.call(
                "update", "sys/wrapping/unwrap", {}, response.wrap_info.token, namespace=rng.choice(("", *PATHS))
            )
            self.check_response(kind, target, actor, victim, orjson.dumps(fetched.data))
        if len(self.tokens) < MIN_TOKENS:
            await self.add_token(self.server.root, rng.choice(("", *PATHS)))

    def reaches(self, token: Token, target: str) -> bool:
        return target.startswith(token.home)

    def check_response(self, kind: str, target: str, actor: Token, victim: Token, content: bytes) -> None:
        """Assert that a response contains only markers of namespaces that the request may reveal."""
        marks = set(MARK.findall(content))
        allowed = {self.mark(target)}
        if kind in ("lookup", "accessor", "renew"):
            assert victim.home.startswith(target) or victim.text == actor.text
            allowed = {self.mark(victim.home)}
        elif kind == "self":
            allowed = {self.mark(actor.home)}
        revealed = {f"mark-{mark.decode()}-" for mark in marks}
        assert revealed <= allowed, f"{kind} in {target!r} showed {revealed - allowed}"
        if kind == "accessors":
            suffixes = {
                accessor.rpartition(".")[2] if "." in accessor else "" for accessor in orjson.loads(content)[0]["keys"]
            }
            assert suffixes <= {self.ids.get(target, "")}

    async def alive(self, token: Token) -> bool:
        try:
            await self.server.call("read", "auth/token/lookup-self", token=token.text, namespace=token.home)
        except PermissionDenied:
            return False
        return True


@pytest.mark.parametrize("seed", range(2))
async def test_nothing_crosses_from_one_namespace_into_another(seed):
    walk = Walk(await Server(SlowStore()).start(), random.Random(seed))
    await walk.begin()

    async def go() -> None:
        while walk.done < STEPS:
            await walk.step()

    await asyncio.gather(*(go() for _ in range(CONCURRENCY)))
    assert len(walk.kinds) == 19, walk.kinds  # Every kind of request succeeded at least once.
    for token in walk.tokens + walk.dead:
        assert await walk.alive(token) == token.is_valid, "a token was ended by one that does not reach it, or was not"
    for key, value in (await walk.server.plain()).items():
        owner = next((path for path, id_ in walk.ids.items() if key.startswith(f"namespaces/{id_}/")), "")
        marks = {f"mark-{mark.decode()}-" for mark in MARK.findall(key.encode() + value)}
        assert marks <= {walk.mark(owner)}, f"{key} holds {marks}"
