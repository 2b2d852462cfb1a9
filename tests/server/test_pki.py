"""The PKI engine in a server: identity templates, leases, and unauthenticated paths."""

import orjson
import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied, RateLimited
from caveau.tests.server.harness import Server
from cryptography import x509


@pytest.fixture
async def server():
    server = await Server().start(("pki",))
    await server.call("update", "pki/root/generate/internal", {"common_name": "Root", "key_type": "ec"})
    yield server
    await server.seal()


async def role(server, **fields):
    await server.call("update", "pki/roles/r", {"key_type": "ec", "ttl": "1h", **fields})


async def issue(server, name, token=None):
    arguments = () if token is None else (token,)
    return (await server.call("update", "pki/issue/r", {"common_name": name}, *arguments)).data


async def revoked(server):
    """Return the serial numbers in the CRL."""
    body = (await server.call("read", "pki/crl", None, "")).body
    return {entry.serial_number for entry in x509.load_der_x509_crl(body)}


async def test_names_follow_the_identity(server):
    await server.policy("issue", 'path "pki/issue/*" { capabilities = ["update"] }')
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/bob", {"password": "p", "token_policies": "issue"})
    bob = (await server.call("update", "auth/userpass/login/bob", {"password": "p"}, "")).auth["client_token"]
    accessor = (await server.call("read", "sys/auth")).data["userpass/"]["accessor"]
    template = f"{{{{identity.entity.aliases.{accessor}.name}}}}.example.com"
    await role(server, allowed_domains=template, allowed_domains_template=True, allow_bare_domains=True)
    assert await issue(server, "bob.example.com", bob)
    for name, token in (("eve.example.com", bob), ("bob.example.com", None)):
        with pytest.raises(InvalidRequest, match="not allowed by this role"):
            await issue(server, name, token)


async def test_a_revoked_lease_revokes_its_certificate_and_an_expired_one_does_not(server):
    await role(server, allow_any_name=True, generate_lease=True)
    responses = [await server.call("update", "pki/issue/r", {"common_name": "a.example.com"}) for _ in range(2)]
    await server.call("update", "sys/leases/revoke", {"lease_id": responses[0].lease_id})
    serials = [int(response.data["serial_number"].replace(":", ""), 16) for response in responses]
    assert await revoked(server) == {serials[0]}
    server.clock.advance(3601)
    await server.reap()
    assert await revoked(server) == {serials[0]}


async def test_only_public_paths_can_be_read_without_a_token(server):
    for path in ("ca", "ca/pem", "ca_chain", "crl", "crl/pem", "issuer/default/json", "cert/ca"):
        assert await server.call("read", f"pki/{path}", None, "")
    for op, path in (("read", "roles/r"), ("read", "issuer/default"), ("list", "certs"), ("update", "issue/r")):
        with pytest.raises(PermissionDenied):
            await server.call(op, f"pki/{path}", None, "")


async def test_clients_of_acme_understand_a_rate_limit(server):
    """The documentation recommends a rate limit, and certbot shows error details only if they are in ACME format."""
    await server.call("update", "sys/quotas/rate-limit/slow", {"path": "pki/", "rate": 1})
    await server.call("read", "pki/ca", None, "")  # the only request that is allowed in this second
    responses = []
    for path in ("pki/acme/new-account", "pki/roles/r/acme/new-order", "pki/acme/new-eab"):
        with pytest.raises(RateLimited) as excinfo:
            await server.call("update", path, {}, "")
        responses.append(excinfo.value.response)
    problems = [None if response is None else orjson.loads(response.body)["type"] for response in responses]
    assert problems == ["urn:ietf:params:acme:error:rateLimited"] * 2 + [None]
