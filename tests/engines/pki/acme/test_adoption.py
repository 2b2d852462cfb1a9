"""Tests that ACME clients keep their accounts and keys after a migration from Vault or OpenBao."""

import base64
import hmac

import orjson
import pytest
from caveau.common.errors import CaveauError
from caveau.framework.messages import Response
from caveau.tests.engines.pki.acme.client import AcmeResponse, Client, b64
from caveau.tests.engines.pki.vault_storage import ISSUER, NEVER, VaultCa, certificate_entry, serial
from caveau.tests.support.adopting import adopt_mount
from cryptography.hazmat.primitives.serialization import Encoding

BASE = "https://vault.test/v1/pki"
SETTINGS = {
    "config/cluster": {"path": BASE, "aia_path": ""},
    "config/acme": {
        "enabled": True, "allowed_issuers=": ["*"], "allowed_roles": ["*"], "allow_role_ext_key_usage": False,
        "default_directory_policy": "sign-verbatim", "dns_resolver": "", "eab_policy_name": "not-required",
    },
}  # fmt: skip


def account(client: Client) -> dict:
    return {
        "status": "valid", "contact": ["mailto:ann@example.com"], "terms-of-service-agreed": True,
        "jwk": base64.b64encode(orjson.dumps(client.jwk)).decode(), "acme-directory": "acme/",
        "account-created-date": "2025-06-14T12:46:51.402039125Z", "account-max-cert-expiry": NEVER,
        "account-revoked-date": NEVER, "eab": None,
    }  # fmt: skip


@pytest.fixture
def client(server) -> Client:
    async def transport(method: str, url: str, body: bytes) -> AcmeResponse:
        op, path = "update" if method == "POST" else "read", url.removeprefix("https://vault.test/v1/")
        try:
            response = await server.call(op, path, token="", body=body)
        except CaveauError as error:
            response = error.response or Response(status=error.status, body=b"")
        headers = {"Content-Type": response.content_type, **response.headers}
        return AcmeResponse(response.status or 200, headers, response.body or b"")

    return Client(transport, f"{BASE}/acme/directory")


async def test_an_account_orders_and_revokes(server, client):
    old = await VaultCa(server).start()
    certificate = await old.issue()
    order = {
        "account-id": "one", "status": "valid", "expires": "2025-06-16T12:49:04Z", "issuer-id": ISSUER,
        "identifiers": [{"type": "dns", "value": "a.example.com", "original_value": "a.example.com"}],
        "authorization-ids": ["x"], "cert-serial-number": serial(certificate, ":"), "cert-expiry": NEVER,
    }  # fmt: skip
    orders = {"acme/accounts/one/orders/done": order, "acme/accounts/one/orders/new": order | {"status": "pending"}}
    report = await adopt_mount(
        server,
        "pki",
        {**old.entries(), **SETTINGS, **certificate_entry(certificate), "acme/accounts/one": account(client), **orders},
    )
    assert [item.path for item in report.warnings] == ["pki/acme/new-order"]
    await client.start()
    response = await client.post(client.directory["newAccount"], {"onlyReturnExisting": True})
    assert (response.status, response.headers["Location"]) == (200, f"{BASE}/acme/account/one")
    client.kid = response.headers["Location"]
    assert (await client.order("b.example.com")).status == 201
    chain = (await client.post(f"{BASE}/acme/order/done/cert")).body.decode()
    assert chain.count("BEGIN CERTIFICATE") == 2
    der = b64(certificate.public_bytes(Encoding.DER))
    assert (await client.post(client.directory["revokeCert"], {"certificate": der})).status == 200


async def test_migrated_eab_key_is_still_valid(server, client):
    old = await VaultCa(server).start()
    raw = base64.b64encode(b"\xfb" * 32).decode()
    eab = {
        "key-type": "hs", "private-bytes": f"vault+eab+0+{raw}", "acme-directory": "acme/",
        "created-on": "2025-06-14T12:47:29.398049267Z",
    }  # fmt: skip
    required = {"config/acme": SETTINGS["config/acme"] | {"eab_policy_name": "always-required"}}
    await adopt_mount(server, "pki", {**old.entries(), **SETTINGS, **required, "acme/eab/key-id": eab})
    await client.start()
    assert (await client.register()).problem == "externalAccountRequired"
    secret = "vault-eab-0-" + raw.replace("+", "-").replace("/", "_").rstrip("=")
    url = client.directory["newAccount"]
    assert (await client.register(externalAccountBinding=binding(client, "key-id", secret, url))).status == 201


async def test_validation_stays_in_the_networks_of_the_old_server(server):
    ranges = {"challenge_permitted_ip_ranges": ["10.0.0.0/8"], "challenge_excluded_ip_ranges": ["10.1.1.1"]}
    old = await VaultCa(server).start()
    settings = {"config/acme": SETTINGS["config/acme"] | ranges}
    report = await adopt_mount(server, "pki", {**old.entries(), **SETTINGS, **settings})
    config = (await server.call("read", "pki/config/acme")).data
    assert {name: config[name] for name in ranges} == {name: tuple(value) for name, value in ranges.items()}
    assert [(item.path, "allowed_addresses" in item.reason) for item in report.warnings] == [("pki/config/acme", True)]


def binding(client: Client, kid: str, secret: str, url: str) -> dict[str, str]:
    head, body = b64(orjson.dumps({"alg": "HS256", "kid": kid, "url": url})), b64(orjson.dumps(client.jwk))
    key = base64.urlsafe_b64decode(secret + "=" * (-len(secret) % 4))
    return {
        "protected": head,
        "payload": body,
        "signature": b64(hmac.digest(key, f"{head}.{body}".encode(), "sha256")),
    }
