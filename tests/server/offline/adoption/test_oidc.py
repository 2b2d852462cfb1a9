import json
from typing import Any

import jwt
import pytest
from caveau.common.clock import rfc3339
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from jwt.algorithms import ECAlgorithm, RSAAlgorithm

from .conftest import restart
from .old_data import mount
from .test_identity import bucket, entity

DAY_NANOSECONDS = 86_400 * 1_000_000_000


def private_jwk(kid: str, algorithm: str) -> dict[str, Any]:
    if algorithm == "RS256":
        encoded = RSAAlgorithm.to_jwk(rsa.generate_private_key(65537, 2048))
    else:
        encoded = ECAlgorithm.to_jwk(ec.generate_private_key(ec.SECP256R1()))
    values = json.loads(encoded)
    values.pop("key_ops", None)
    return values | {"use": "sig", "kid": kid, "alg": algorithm}


def public_jwk(jwk: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in jwk.items() if name not in ("d", "p", "q", "dp", "dq", "qi")}


@pytest.mark.parametrize("algorithm", ["ES256", "RS256"])
async def test_keys_roles_and_clients(server: Server, algorithm: str) -> None:
    signing, next_key, previous_key = (private_jwk(kid, algorithm) for kid in ("k1", "k2", "k0"))
    now = server.clock.time()
    ring = [{"key_id": "k0", "expire_at": rfc3339(now + 60)}, {"key_id": "k1"}, {"key_id": "k2"}]
    entries = {
        "core/mounts/i": mount("identity/", "identity", "i"),
        "logical/i/oidc_tokens/config/": {"issuer": "https://old.example:8200"},
        "logical/i/oidc_tokens/named_keys/app": {
            "signing_algorithm": algorithm,
            "verification_ttl": DAY_NANOSECONDS,
            "rotation_period": DAY_NANOSECONDS,
            "key_ring": ring,
            "signing_key": signing,
            "next_signing_key": next_key,
            "next_rotation": rfc3339(now + 3600),
            "allowed_client_ids": ["*"],
        },
        "logical/i/oidc_tokens/named_keys/default": {
            "signing_algorithm": "RS256",
            "verification_ttl": DAY_NANOSECONDS,
            "rotation_period": DAY_NANOSECONDS,
            "key_ring": None,
            "signing_key": None,
            "next_signing_key": None,
            "next_rotation": rfc3339(now + 3600),
            "allowed_client_ids": ["*"],
        },
        **{
            f"logical/i/oidc_tokens/public_keys/{jwk['kid']}": public_jwk(jwk)
            for jwk in (signing, next_key, previous_key)
        },
        "logical/i/oidc_tokens/roles/ci": {
            "token_ttl": DAY_NANOSECONDS,
            "key": "app",
            "template": "",
            "client_id": "role-id",
        },
        "logical/i/oidc_provider/client/shop": {
            "redirect_uris": ["http://127.0.0.1:9/cb"],
            "assignments": ["people"],
            "key": "app",
            "id_token_ttl": DAY_NANOSECONDS,
            "access_token_ttl": DAY_NANOSECONDS,
            "type": 0,
            "client_id": "DL5nfj",
            "client_secret": "hvo_secret_x",
        },
        "logical/i/oidc_provider/assignment/people": {"entity_ids": ["e1"], "group_ids": None},
        "logical/i/oidc_provider/scope/groups": {"template": "{}", "description": "d"},
        "logical/i/oidc_provider/provider/own": {
            "issuer": "",
            "allowed_client_ids": ["*"],
            "scopes_supported": ["groups"],
        },
    }
    report = await adopt(server, entries)
    assert not report.warnings
    await restart(server)

    async def read(path: str) -> dict[str, Any]:
        data: dict[str, Any] = (await server.call("read", f"identity/oidc/{path}")).data
        return data

    client = await read("client/shop")
    assert (client["client_id"], client["client_secret"]) == ("DL5nfj", "hvo_secret_x")
    assert (await read("assignment/people"))["entity_ids"] == ("e1",)
    assert (await read("scope/groups"))["description"] == "d"
    assert (await read("provider/own"))["scopes_supported"] == ("groups",)
    assert (await read("config"))["issuer"] == "https://old.example:8200"
    assert (await read("role/ci"))["client_id"] == "role-id"

    async def published() -> set[str]:
        return {jwk["kid"] for jwk in (await read(".well-known/keys"))["keys"]}

    assert await published() == {"k0", "k1", "k2"}
    server.clock.advance(3601)  # Past the rotation that the source server had scheduled.
    await server.reap()
    assert {"k1", "k2"} < await published()
    assert "k0" not in await published()


async def test_old_tokens_are_verified_and_applications_find_their_client(server: Server) -> None:
    key = private_jwk("k1", "ES256")
    await adopt(
        server,
        {
            "core/mounts/i": mount("identity/", "identity", "i"),
            "logical/i/oidc_tokens/config": {"issuer": "https://old.example"},  # ``operator migrate`` drops the slash
            "logical/i/oidc_tokens/named_keys/app": {
                "signing_algorithm": "ES256",
                "verification_ttl": DAY_NANOSECONDS,
                "rotation_period": DAY_NANOSECONDS,
                "signing_key": key,
                "next_signing_key": None,
                "next_rotation": rfc3339(server.clock.time() + 60),
                "allowed_client_ids": [],
            },
            "logical/i/oidc_tokens/roles/ci": {"token_ttl": DAY_NANOSECONDS, "key": "app", "client_id": "id"},
            "logical/i/packer/buckets/1": bucket("Entity", entity("e1", "ann")),
        },
    )
    issuer = "https://old.example/v1/identity/oidc"
    claims = {"iss": issuer, "aud": "id", "sub": "e1", "exp": int(server.clock.time()) + 60}
    token = jwt.encode(claims, jwt.PyJWK(key).key, "ES256", {"kid": "k1"})
    introspection = (await server.call("update", "identity/oidc/introspect", {"token": token})).data
    assert introspection == {"active": True}
