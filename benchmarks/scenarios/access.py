"""Policies, tokens and leases."""

from collections.abc import Iterator

from session import Operation, Session, scenario


def policy(rules: int, name: str = "p") -> str:
    lines = (
        f'path "kv/{name}/{n}/{("a", "*", "+/b")[n % 3]}" {{ capabilities = ["read", "list"] }}\n' for n in range(rules)
    )
    return "".join(lines) + 'path "kv/a" { capabilities = ["read"] }\n'


@scenario("Policies", 100, "rules in each of five")
def policies(s: Session, size: int) -> Iterator[Operation]:
    s.mount("kv")
    s.put("kv/a", a="b")
    names = [f"p{number}" for number in range(5)]
    for name in names:
        s.put(f"sys/policies/acl/{name}", policy=policy(size, name))
    token = s.put("auth/token/create", policies=names)["auth"]["client_token"]

    def change(number: int) -> None:
        s.put("sys/policies/acl/p0", policy=policy(size, f"v{number}"))

    yield Operation("write", change)
    yield Operation("read", lambda _: s.get("sys/policies/acl/p1"))
    yield Operation("a request", lambda _: s.get("kv/a", token=token))
    yield Operation("the first request after a change", lambda _: s.get("kv/a", token=token), lambda n: change(-n - 1))
    paths = {"paths": [f"kv/p1/{number}/a" for number in range(20)]}
    yield Operation("capabilities of 20 paths", lambda _: s.call("POST", "sys/capabilities-self", paths, token=token))
    yield Operation("read the resultant ACL", lambda _: s.get("sys/internal/ui/resultant-acl", token=token))
    yield Operation("list the visible mounts", lambda _: s.get("sys/internal/ui/mounts", token=token))
    s.each(lambda n: s.put(f"sys/policies/acl/small{n}", policy=policy(1)), range(size))
    yield Operation("list as many policies", lambda _: s.list("sys/policies/acl"))
    yield Operation("who-can", lambda _: s.cli("who-can", "kv/a"), only_caveau=True)


@scenario("Tokens", 200, "tokens")
def tokens(s: Session, size: int) -> Iterator[Operation]:
    def create(_: int, parent: str | None = None, **options: str) -> dict[str, str]:
        return dict(
            s.call("POST", "auth/token/create", {"policies": ["maker"], "ttl": "2h", **options}, token=parent)["auth"]
        )

    def create_tree(number: int) -> str:
        parent = create(number)["client_token"]
        s.each(lambda child: create(child, parent), range(max(size // 10, 1)))
        return parent

    s.put("sys/policies/acl/maker", policy='path "auth/token/create" { capabilities = ["update"] }')
    stored = s.each(create, range(size))
    yield Operation("list the accessors", lambda _: s.list("auth/token/accessors"))
    yield Operation("list the leases", lambda _: s.list("sys/leases/lookup/auth/token/create/"))
    yield Operation("look up", lambda n: s.get("auth/token/lookup-self", token=stored[n % size]["client_token"]))
    yield Operation(
        "look up an accessor", lambda n: s.put("auth/token/lookup-accessor", accessor=stored[n % size]["accessor"])
    )
    yield Operation("renew", lambda n: s.call("POST", "auth/token/renew-self", token=stored[n % size]["client_token"]))
    yield Operation("create", create)
    yield Operation("create a batch token", lambda n: create(n, type="batch"))
    yield Operation("revoke", lambda auth: s.put("auth/token/revoke", token=auth["client_token"]), create)
    yield Operation(
        "revoke a parent of a tenth as many", lambda token: s.put("auth/token/revoke", token=token), create_tree
    )


@scenario("Database leases", 50, "leases")
def database(s: Session, size: int) -> Iterator[Operation]:
    from caveau.tests.support.postgresql import cluster  # needs the development environment

    postgresql = s.cleanup.enter_context(cluster())
    user, _, password = postgresql.url("").removeprefix("postgres://").partition("@")[0].partition(":")
    url = postgresql.url("postgres", "{{username}}", "{{password}}") + "?sslmode=disable"
    s.mount("database")
    connection = {"connection_url": url, "username": user, "password": password, "allowed_roles": "*"}
    s.put("database/config/app", plugin_name="postgresql-database-plugin", **connection)
    statement = "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
    s.put("database/roles/app", db_name="app", creation_statements=statement, default_ttl="1h", max_ttl="9h")

    def create(_: int) -> str:
        return str(s.get("database/creds/app")["lease_id"])

    leases = s.each(create, range(size))
    yield Operation("list", lambda _: s.list("sys/leases/lookup/database/creds/app/"))
    yield Operation("look up", lambda n: s.put("sys/leases/lookup", lease_id=leases[n % size]))
    yield Operation("renew", lambda n: s.put("sys/leases/renew", lease_id=leases[n % size]))
    yield Operation("create a user", create)
    yield Operation("revoke", lambda lease: s.put("sys/leases/revoke", lease_id=lease, sync=True), create)
