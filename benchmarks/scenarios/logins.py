"""The auth methods that need no other server."""

import time
from collections.abc import Iterator

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from session import Operation, Session, scenario


@scenario("AppRole", 100, "roles and secret IDs")
def approle(s: Session, size: int) -> Iterator[Operation]:
    s.enable_auth("approle")
    s.each(lambda n: s.put(f"auth/approle/role/r{n}", token_ttl="2h"), range(size))
    for _ in range(size):  # OpenBao fails if they are created concurrently.
        s.put("auth/approle/role/r0/secret-id")
    yield Operation("list the roles", lambda _: s.list("auth/approle/role"))
    yield Operation("list the secret IDs", lambda _: s.list("auth/approle/role/r0/secret-id"))
    for kind in ("service", "batch"):
        path = f"auth/approle/role/{kind}"
        s.put(path, token_ttl="2h", token_type=kind)
        ids = s.get(f"{path}/role-id")["data"] | {"secret_id": s.put(f"{path}/secret-id")["data"]["secret_id"]}
        yield Operation(
            f"log in for a {kind} token", lambda _, ids=ids: s.call("POST", "auth/approle/login", ids, token="")
        )
    yield Operation("create a secret ID", lambda _: s.put("auth/approle/role/r0/secret-id"))
    yield Operation("write a role", lambda n: s.put(f"auth/approle/role/new{n}", token_ttl="2h"))


@scenario("JWT and passwords", 10, "groups in a login")
def jwt_and_userpass(s: Session, size: int) -> Iterator[Operation]:
    keys = {"RS256": rsa.generate_private_key(65537, 2048), "ES256": ec.generate_private_key(ec.SECP256R1())}
    accessor = s.enable_auth("jwt")
    public = [
        key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode() for key in keys.values()
    ]
    s.put("auth/jwt/config", jwt_validation_pubkeys=public, jwt_supported_algs=list(keys))
    s.put("auth/jwt/role/job", role_type="jwt", user_claim="sub", groups_claim="groups", bound_audiences="vault")
    groups = [f"g{number}" for number in range(size)]
    for name in groups:
        group = s.put("identity/group", name=name, type="external")["data"]["id"]
        s.put("identity/group-alias", name=name, mount_accessor=accessor, canonical_id=group)

    def sign(user: str, algorithm: str = "ES256") -> dict[str, str]:
        now = int(time.time())
        claims = {"aud": "vault", "iat": now, "nbf": now, "exp": now + 600, "sub": user, "groups": groups}
        return {"role": "job", "jwt": jwt.encode(claims, keys[algorithm], algorithm)}

    def log_in(body: dict[str, str]) -> None:
        s.call("POST", "auth/jwt/login", body, token="")

    for algorithm in keys:
        yield Operation(f"log in with {algorithm}", log_in, lambda _, algorithm=algorithm: sign("ann", algorithm))
    yield Operation("log in for the first time", log_in, lambda n: sign(f"user{n}"))
    s.enable_auth("userpass")
    password = {"password": "a long enough password"}
    s.put("auth/userpass/users/ann", **password)
    yield Operation("log in with a password", lambda _: s.call("POST", "auth/userpass/login/ann", password, token=""))
    yield Operation("add a user with a password", lambda n: s.put(f"auth/userpass/users/u{n}", **password))
