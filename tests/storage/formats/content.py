"""Sample data of every kind that a server stores, with code to write it and to verify it.

Each kind is a class. Its ``put`` writes the data and may rely on the preceding kinds. Its ``verify`` fails unless all
the data is present. Server-generated values that ``verify`` needs are kept in ``Client.generated``.
"""

import base64
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from caveau.framework.totp import Totp

SendRequest = Callable[[str, str, object, dict[str, str]], Awaitable[tuple[int, Any]]]
"""A function that takes the verb, path, body and headers, and returns the status and the JSON body."""


@dataclass
class Client:
    """An API client. In its methods, ``by`` is the token (root by default) and ``within`` is the namespace."""

    send: SendRequest
    root: str
    time: Callable[[], float]
    """Returns the server's current time."""
    generated: dict[str, str] = field(default_factory=dict)

    async def read(self, path: str, *, by: str = "", within: str = "") -> Any:
        return (await self._request("GET", path, None, by, within))["data"]

    async def write(self, path: str, /, *, by: str = "", within: str = "", **body: object) -> Any:
        response = await self._request("POST", path, body, by, within) or {}
        return response.get("auth") or response.get("data") or response

    async def read_wrapped(self, path: str, *, by: str = "", ttl: str = "") -> Any:
        return (await self._request("GET", path, None, by, "", ttl))["wrap_info"]

    async def _request(self, verb: str, path: str, body: object, by: str, within: str, ttl: str = "") -> Any:
        headers = {"x-vault-token": by or self.root, "x-vault-namespace": within, "x-vault-wrap-ttl": ttl}
        status, response = await self.send(
            verb, f"/v1/{path}", body, {name: text for name, text in headers.items() if text}
        )
        assert status < 400, f"{verb} {path}: {status} {response}"
        return response


class Policies:
    app = """
        path "kv/folder/*" { capabilities = ["read"] }
        path "auth/token/create" { capabilities = ["update"] }
        path "identity/oidc/token/*" { capabilities = ["read"] }
        path "sys/control-group/authorize" { capabilities = ["update"] }
        path "kv/safe" {
          capabilities = ["read"]
          control_group = { factor "keepers" { identity { group_names = ["keepers"] approvals = 1 } } }
        }
    """

    @classmethod
    async def put(cls, client: Client) -> None:
        await client.write("sys/policies/acl/app", policy=cls.app)
        await client.write("sys/policies/password/bits", policy='length = 30\nrule "charset" { charset = "01" }')

    @classmethod
    async def verify(cls, client: Client) -> None:
        assert (await client.read("sys/policies/acl/app"))["policy"] == cls.app
        assert set((await client.read("sys/policies/password/bits/generate"))["password"]) == {"0", "1"}


class Secrets:
    @staticmethod
    async def put(client: Client) -> None:
        write = client.write
        await write("sys/mounts/kv", type="kv", description="the old one", config={"default_lease_ttl": "1h"})
        await write("kv/folder/app", password="hunter2")
        await write("sys/mounts/secret", type="kv", options={"version": "2"})
        await write("secret/config", max_versions=7)
        for number in range(1, 5):
            await write("secret/data/app", data={"number": number})
        await write("secret/delete/app", versions=[1])
        await write("secret/destroy/app", versions=[2])
        await write("secret/metadata/app", custom_metadata={"owner": "ann"})
        await write("cubbyhole/own", note="mine")

    @staticmethod
    async def verify(client: Client) -> None:
        read = client.read
        mount = await read("sys/mounts/kv")
        assert (mount["description"], mount["config"]["default_lease_ttl"]) == ("the old one", 3600)
        assert await read("kv/folder/app") == {"password": "hunter2"}
        assert (await read("secret/config"))["max_versions"] == 7
        assert (await read("secret/data/app"))["data"] == {"number": 4}
        metadata = await read("secret/metadata/app")
        metadata["versions"].pop("0", None)  # Older servers list unknown versions here.
        assert metadata["custom_metadata"] == {"owner": "ann"}
        assert [bool(version["deletion_time"]) for version in metadata["versions"].values()] == [
            True,
            False,
            False,
            False,
        ]
        assert [version["destroyed"] for version in metadata["versions"].values()] == [False, True, False, False]
        await client.write("secret/undelete/app", versions=[1])
        assert (await read("secret/data/app?version=1"))["data"] == {"number": 1}
        assert await read("cubbyhole/own") == {"note": "mine"}


class LargeValues:
    """Large values, which format 2 stores separately. Stores of format 1 have none."""

    @staticmethod
    async def put(client: Client) -> None:
        client.generated["large"] = "5000"
        await client.write("kv/large", text="x" * 5000)

    @staticmethod
    async def verify(client: Client) -> None:
        if length := int(client.generated.get("large", 0)):
            assert await client.read("kv/large") == {"text": "x" * length}


class TransitKeys:
    text = base64.b64encode(b"the plaintext").decode()

    @classmethod
    async def put(cls, client: Client) -> None:
        write = client.write
        await write("sys/mounts/transit", type="transit")
        await write("transit/keys/cipher")
        client.generated["ciphertext"] = (await write("transit/encrypt/cipher", plaintext=cls.text))["ciphertext"]
        await write("transit/keys/cipher/rotate")
        await write("transit/keys/signer", type="ed25519")
        client.generated["signature"] = (await write("transit/sign/signer", input=cls.text))["signature"]

    @classmethod
    async def verify(cls, client: Client) -> None:
        write, generated = client.write, client.generated
        assert (await client.read("transit/keys/cipher"))["latest_version"] == 2
        assert (await write("transit/decrypt/cipher", ciphertext=generated["ciphertext"]))["plaintext"] == cls.text
        assert (await write("transit/verify/signer", input=cls.text, signature=generated["signature"]))["valid"]


class AuthMethods:
    ann = {"password": "correct-horse"}
    deployment = {"role_id": "role-of-the-deployment", "secret_id": "secret-of-the-deployment"}

    @classmethod
    async def put(cls, client: Client) -> None:
        write, role = client.write, "auth/approle/role/deployment"
        await write("sys/auth/userpass", type="userpass")
        await write("auth/userpass/users/ann", **cls.ann, token_policies="app")
        login = await write("auth/userpass/login/ann", **cls.ann)
        client.generated |= {"ann": login["client_token"], "entity": login["entity_id"]}
        await write("sys/auth/approle", type="approle")
        await write(role, token_policies="app", secret_id_num_uses=5)
        await write(f"{role}/role-id", role_id=cls.deployment["role_id"])
        await write(f"{role}/custom-secret-id", secret_id=cls.deployment["secret_id"])

    @classmethod
    async def verify(cls, client: Client) -> None:
        login = await client.write("auth/userpass/login/ann", **cls.ann)
        assert (login["entity_id"], login["token_policies"]) == (client.generated["entity"], ["app", "default"])
        assert (await client.write("auth/approle/login", **cls.deployment))["token_policies"] == ["app", "default"]


class Mfa:
    bob = {"password": "battery-staple"}

    @classmethod
    async def put(cls, client: Client) -> None:
        write = client.write
        await write("auth/userpass/users/bob", **cls.bob, token_policies="app")
        entity = client.generated["bob"] = (await write("auth/userpass/login/bob", **cls.bob))["entity_id"]
        method = (await write("identity/mfa/method/totp", method_name="phone", issuer="Caveau"))["method_id"]
        factor = await write("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=entity)
        client.generated["factor"] = factor["url"].partition("secret=")[2]
        await write("identity/mfa/login-enforcement/bob", mfa_method_ids=[method], identity_entity_ids=[entity])

    @classmethod
    async def verify(cls, client: Client) -> None:
        requirement = (await client.write("auth/userpass/login/bob", **cls.bob))["mfa_requirement"]
        app = Totp(client.generated["factor"])
        payload = {"phone": [app.code(app.counter(client.time()))]}
        auth = await client.write("sys/mfa/validate", mfa_request_id=requirement["mfa_request_id"], mfa_payload=payload)
        assert auth["entity_id"] == client.generated["bob"]
        client.generated["keeper"] = auth["client_token"]


class Identity:
    @staticmethod
    async def put(client: Client) -> None:
        write, generated = client.write, client.generated
        await write(f"identity/entity/id/{generated['entity']}", name="ann", metadata={"team": "red"})
        await write(
            "identity/group",
            name="keepers",
            member_entity_ids=[generated["entity"], generated["bob"]],
            metadata={"a": "b"},
        )
        accessor = (await client.read("sys/auth/userpass"))["accessor"]
        outside = await write("identity/group", name="outside", type="external")
        await write("identity/group-alias", name="people", mount_accessor=accessor, canonical_id=outside["id"])
        await write("identity/oidc/config", issuer="https://caveau.example.com")
        await write("identity/oidc/key/signing", allowed_client_ids=["*"])
        await write("identity/oidc/role/job", key="signing")
        generated["id_token"] = (await client.read("identity/oidc/token/job", by=generated["ann"]))["token"]

    @staticmethod
    async def verify(client: Client) -> None:
        read, generated = client.read, client.generated
        entity = await read(f"identity/entity/id/{generated['entity']}")
        assert (entity["name"], entity["metadata"], entity["aliases"][0]["name"]) == ("ann", {"team": "red"}, "ann")
        keepers = await read("identity/group/name/keepers")
        assert (set(keepers["member_entity_ids"]), keepers["metadata"]) == (
            {generated["entity"], generated["bob"]},
            {"a": "b"},
        )
        assert (await read("identity/group/name/outside"))["alias"]["name"] == "people"
        assert (await client.write("identity/oidc/introspect", token=generated["id_token"]))["active"] is True


class Approvals:
    @staticmethod
    async def put(client: Client) -> None:
        await client.write("kv/safe", code="1234")
        wrap_info = await client.read_wrapped("kv/safe", by=client.generated["ann"])
        client.generated |= {"waiting": wrap_info["token"], "accessor": wrap_info["accessor"]}

    @staticmethod
    async def verify(client: Client) -> None:
        generated = client.generated
        assert (await client.write("sys/control-group/request", accessor=generated["accessor"]))["approved"] is False
        await client.write("sys/control-group/authorize", accessor=generated["accessor"], by=generated["keeper"])
        assert await client.write("sys/wrapping/unwrap", token=generated["waiting"]) == {"code": "1234"}


class Tokens:
    @staticmethod
    async def put(client: Client) -> None:
        write, generated = client.write, client.generated
        await write("auth/token/roles/job", allowed_policies="app", orphan=True)
        generated["periodic"] = (await write("auth/token/create/job", policies=["app"], period="24h"))["client_token"]
        generated["batch"] = (await write("auth/token/create", type="batch", policies=["app"], ttl="1h"))[
            "client_token"
        ]
        child = await write("auth/token/create", by=generated["ann"], ttl="30m", num_uses=3, meta={"for": "a child"})
        generated["child"] = child["client_token"]
        generated["wrapped"] = (await client.read_wrapped("kv/folder/app", ttl="1h"))["token"]

    @staticmethod
    async def verify(client: Client) -> None:
        read, write, generated = client.read, client.write, client.generated
        for name in ("ann", "periodic", "batch", "child"):
            assert await read("kv/folder/app", by=generated[name]) == {"password": "hunter2"}
        assert await write("sys/wrapping/unwrap", token=generated["wrapped"]) == {"password": "hunter2"}
        assert (await read("auth/token/roles/job"))["allowed_policies"] == ["app"]
        child = await write("auth/token/lookup", token=generated["child"])
        assert (child["meta"], child["num_uses"], 0 < child["ttl"] <= 1800) == ({"for": "a child"}, 2, True)
        # ``verify`` adds one
        assert len((await read("sys/leases/lookup/auth/userpass/login/ann?list=true"))["keys"]) == 2


class Namespaces:
    @staticmethod
    async def put(client: Client) -> None:
        write = client.write
        await write("sys/namespaces/team", custom_metadata={"colour": "red"})
        await write("sys/namespaces/sub", within="team")
        await write("sys/mounts/kv", within="team/sub", type="kv")
        await write("kv/app", within="team/sub", password="of the team")
        await write("sys/policies/acl/app", within="team/sub", policy='path "kv/*" { capabilities = ["read"] }')
        token = await write("auth/token/create", within="team/sub", policies=["app"], ttl="1h")
        client.generated["of_sub"] = token["client_token"]
        await write("sys/namespaces/locked")
        client.generated["unlock"] = (await write("sys/namespaces/api-lock/lock/locked"))["unlock_key"]

    @staticmethod
    async def verify(client: Client) -> None:
        assert (await client.read("sys/namespaces/team"))["custom_metadata"] == {"colour": "red"}
        secret = await client.read("kv/app", within="team/sub", by=client.generated["of_sub"])
        assert secret == {"password": "of the team"}
        await client.write("sys/namespaces/api-lock/unlock/locked", unlock_key=client.generated["unlock"])


class Settings:
    @staticmethod
    async def put(client: Client) -> None:
        write = client.write
        await write("sys/quotas/rate-limit/all", rate=1000)
        await write("sys/quotas/lease-count/logins", path="auth/userpass", max_leases=50)
        await write("sys/config/cors", allowed_origins=["https://ui.example.com"])
        await write("sys/config/auditing/request-headers/x-forwarded-for", hmac=False)
        await write("sys/config/ui/headers/x-own", values=["yes"])
        await write("sys/rotate")
        await write("kv/later", term="second")

    @staticmethod
    async def verify(client: Client) -> None:
        read = client.read
        assert (await read("sys/quotas/rate-limit/all"))["rate"] == 1000
        assert (await read("sys/quotas/lease-count/logins"))["max_leases"] == 50
        assert (await read("sys/config/cors"))["allowed_origins"] == ["https://ui.example.com"]
        assert "x-forwarded-for" in (await read("sys/config/auditing/request-headers"))["headers"]
        assert (await read("sys/config/ui/headers/x-own"))["value"] == "yes"
        assert (await read("sys/key-status"))["term"] == 2
        assert await read("kv/later") == {"term": "second"}


KINDS = (
    Policies,
    Secrets,
    LargeValues,
    TransitKeys,
    AuthMethods,
    Mfa,
    Identity,
    Approvals,
    Tokens,
    Namespaces,
    Settings,
)
