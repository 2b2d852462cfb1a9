"""Key-value secrets, cubbyholes and response wrapping."""

from collections.abc import Iterator

from servers import enable_kv_v2
from session import Operation, Session, scenario


def fields(count: int) -> dict[str, str]:
    return {f"FIELD_{number}": f"value {number} " * 4 for number in range(count)}


def fill(session: Session, count: int, folder: str = "app") -> None:
    """Mount KV version 2 at ``kv/``, and store ``count`` secrets in one folder."""
    enable_kv_v2(session.server, "kv")
    session.each(lambda number: session.put(f"kv/data/{folder}/s{number}", data=fields(3)), range(count))


@scenario("Secret", 100, "fields")
def one_secret(s: Session, size: int) -> Iterator[Operation]:
    data = fields(size)
    enable_kv_v2(s.server, "kv")
    s.mount("kv", "kv1")
    for path, body in {"kv/data/a": {"data": data}, "kv1/a": data, "cubbyhole/a": data}.items():
        s.put(path, **body)
        yield Operation(f"write {path}", lambda _, path=path, body=body: s.put(path, **body))
        yield Operation(f"read {path}", lambda _, path=path: s.get(path))
    patch = {"Content_Type": "application/merge-patch+json"}
    yield Operation("patch", lambda n: s.call("PATCH", "kv/data/a", {"data": {"n": str(n)}}, **patch))
    yield Operation("read the subkeys", lambda _: s.get("kv/subkeys/a"))
    yield Operation("read the metadata", lambda _: s.get("kv/metadata/a"))
    yield Operation("write the metadata", lambda n: s.put("kv/metadata/a", custom_metadata={"n": str(n)}))

    def create(number: int) -> str:
        s.put(f"kv/data/b{number}", data=data)
        return f"b{number}"

    yield Operation("delete a version", lambda name: s.delete(f"kv/data/{name}"), create)
    yield Operation("destroy a version", lambda name: s.put(f"kv/destroy/{name}", versions=[1]), create)
    yield Operation("delete all versions", lambda name: s.delete(f"kv/metadata/{name}"), create)

    def wrap(_: int) -> str:
        return str(s.get("kv/data/a", X_Vault_Wrap_TTL="5m")["wrap_info"]["token"])

    yield Operation("read with wrapping", wrap)
    yield Operation("unwrap", lambda token: s.call("POST", "sys/wrapping/unwrap", token=token), wrap)


@scenario("Folder", 200, "secrets")
def folder(s: Session, size: int) -> Iterator[Operation]:
    fill(s, size)

    def change(number: int) -> None:
        s.put(f"kv/data/app/new{number % 2}", data={"a": "b"})
        s.delete(f"kv/metadata/app/new{1 - number % 2}")

    yield Operation("read", lambda n: s.get(f"kv/data/app/s{n * 7 % size}"))
    yield Operation("create", lambda n: s.put(f"kv/data/other/s{n}", data=fields(3)))
    yield Operation("list", lambda _: s.list("kv/metadata/app/"))
    yield Operation("list after a change", lambda _: s.list("kv/metadata/app/"), change)
    yield Operation("scan", lambda _: s.call("SCAN", "kv/metadata/app/"))
    yield Operation("list with metadata", lambda _: s.list("kv/detailed-metadata/app/"))
    s.each(lambda n: s.put(f"kv/data/tree/{n % 10}/{n // 5}/s{n}", data=fields(1)), range(size))
    yield Operation("scan as many in nested folders", lambda _: s.call("SCAN", "kv/metadata/tree/"))
    s.each(lambda n: s.delete(f"kv/metadata/tree/{n % 10}/{n // 5}/s{n}"), range(size))
    yield Operation("list deleted secrets", lambda _: s.list("kv/deleted/tree/0/"), only_caveau=True)
    yield Operation("kv history with the CLI", lambda _: s.cli("kv", "history", "kv/app/s0"), only_caveau=True)
    yield Operation("search with the CLI", lambda _: s.cli("search", "s1"), only_caveau=True)
    for number in range(max(size // 40, 1)):
        s.put("identity/entity", name=f"user{number}")
        s.cli("grant", "add", f"-user=user{number}", "-level=reader", f"kv/app/s{number}")
    names = "kv/app/", "kv/moved/"
    yield Operation(
        "move, with a grant for every 40 secrets",
        lambda n: s.cli("kv", "move", names[n % 2], names[1 - n % 2]),
        only_caveau=True,
    )
