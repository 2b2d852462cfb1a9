"""Machines, users, forward auth and problems, which OpenBao lacks."""

import time
from collections.abc import Iterator
from functools import partial

from gate import GATE, check_load
from session import Operation, Session, scenario

from .kv import fill

_Ours = partial(Operation, only_caveau=True)


@scenario("Machines", 20, "machines and secrets")
def machines(s: Session, size: int) -> Iterator[Operation]:
    fill(s, size)
    s.mount("pki")
    s.put("pki/root/generate/internal", common_name="CA", key_type="ec", ttl="8760h")
    s.enable_auth("approle")

    def add(name: str) -> str:
        s.put("identity/machine", name=name, grants={"kv/app/": "reader"})
        return name

    def log_in(number: int) -> tuple[str, str]:
        """Return a new machine's token and host name, because each can get only a few certificates in an hour."""
        name, path = f"host{number}.example.com", f"auth/approle/role/{add(f'host{number}')}"
        s.cli("machine", "tune", f"-certificates={name}", "-pki-mount=pki", f"host{number}")
        ids = s.get(f"{path}/role-id")["data"] | {"secret_id": s.put(f"{path}/secret-id")["data"]["secret_id"]}
        return s.call("POST", "auth/approle/login", ids, token="")["auth"]["client_token"], name

    def issue(login: tuple[str, str]) -> None:
        body = {"names": [login[1]], "time": int(time.time())}
        s.call("POST", "identity/machine-certificate/issue", body, token=login[0])

    s.each(add, [f"m{number}" for number in range(size)])
    yield _Ours("list", lambda _: s.get("identity/machine"))
    yield _Ours("read one", lambda _: s.get("identity/machine/m0"))
    yield _Ours("read the problems", lambda _: s.get("sys/problems"))
    yield _Ours("add", lambda n: add(f"new{n}"))
    yield _Ours("remove", lambda name: s.put(f"identity/machine/{name}/remove"), lambda n: add(f"old{n}"))
    yield _Ours("issue a host's certificate", issue, log_in)
    host = {"CAVEAU_MACHINES_DIR": str(s.server.directory / "machines")}
    code = s.cli("machine", "add", "-field=join_code", "-read=kv/app/", "nas")
    s.cli("machine", "join", stdin=code, **host)
    files = (f'[[file]]\npath = "{number}.env"\nsecret = "kv/app/s{number}"\n' for number in range(size // 4 + 1))
    (s.server.directory / "caveau.toml").write_text("".join(files))
    for number in range(size // 4 + 1):
        s.put(f"kv/data/app/s{number}", data={"PASSWORD": "a"})
    s.cli("sync", "add", **host)
    yield _Ours("sync a quarter of the secrets, unchanged", lambda _: s.cli("sync", **host))


@scenario("Users", 20, "users")
def users(s: Session, size: int) -> Iterator[Operation]:
    headers = dict(line.split(": ", 1) for line in check_load(s.server).headers)
    s.each(lambda n: s.put("identity/entity", name=f"user{n}"), range(size))
    yield _Ours("a check of forward auth", lambda _: s.send("GET", GATE, token="", **headers))

    def add(name: str) -> str:
        s.cli("user", "add", name, stdin="a long enough password\n" * 2)
        return name

    yield _Ours("app list with the CLI", lambda _: s.cli("app", "list"))
    yield _Ours("add with the CLI", lambda n: add(f"new{n}"))
    yield _Ours("offboard with the CLI", lambda name: s.cli("user", "offboard", name), lambda n: add(f"old{n}"))
