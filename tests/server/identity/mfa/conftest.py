"""A server with a userpass user and a TOTP method, and helpers that simulate an authenticator app."""

import random
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any
from urllib.parse import parse_qs, urlsplit

import bcrypt
import pytest
from caveau.framework import Response, totp
from caveau.framework.totp import Totp
from caveau.tests.server.harness import Server

_HASH = bcrypt.hashpw(b"p", bcrypt.gensalt(4)).decode()  # the lowest cost keeps logins fast


class MfaServer(Server):
    """A server with helpers for MFA tests. ``method`` is the ID of a TOTP method, and ``ann`` is the test user's entity
    ID.
    """

    method: str
    ann: str
    accessor: str

    async def prepare(self) -> MfaServer:
        await self.start()
        self.accessor = await self.userpass()
        self.ann = await self.entity("ann")
        self.method = await self.totp("phone")
        return self

    async def userpass(self, **request_fields: Any) -> str:
        """Mount userpass, create the user ann, and return the mount accessor."""
        await self.call("update", "sys/auth/userpass", {"type": "userpass"}, **request_fields)
        await self.call(
            "update", "auth/userpass/users/ann", {"password_hash": _HASH, "token_policies": "p"}, **request_fields
        )
        accessor: str = (await self.call("read", "sys/auth", **request_fields)).data["userpass/"]["accessor"]
        return accessor

    async def entity(self, name: str, **request_fields: Any) -> str:
        """Create an entity with the userpass alias ``name`` and return its ID."""
        accessor = (await self.call("read", "sys/auth", **request_fields)).data["userpass/"]["accessor"]
        id_: str = (await self.call("update", "identity/entity", {"name": f"{name}-entity"}, **request_fields)).data[
            "id"
        ]
        alias = {"name": name, "canonical_id": id_, "mount_accessor": accessor}
        await self.call("update", "identity/entity-alias", alias, **request_fields)
        return id_

    async def create(self, kind: str, name: str, **settings: Any) -> str:
        """Create an MFA method and return its ID."""
        response = await self.call("update", f"identity/mfa/method/{kind}", {"method_name": name, **settings})
        id_: str = response.data["method_id"]
        return id_

    async def totp(self, name: str, **settings: Any) -> str:
        return await self.create("totp", name, **({"issuer": "Caveau"} | settings))

    async def app(self, method: str = "", entity: str = "", **request_fields: Any) -> Totp:
        """Generate a TOTP key for an entity and return the authenticator that holds it."""
        ids = {"method_id": method or self.method, "entity_id": entity or self.ann}
        response = await self.call("update", "identity/mfa/method/totp/admin-generate", ids, **request_fields)
        query = {name: value[0] for name, value in parse_qs(urlsplit(response.data["url"]).query).items()}
        return Totp(query["secret"], int(query["period"]), int(query["digits"]), query["algorithm"])

    def code(self, app: Totp, ahead: int = 0) -> str:
        """Return the authenticator's code for the current period, or for ``ahead`` periods from now."""
        return app.code(app.counter(self.clock.time()) + ahead)

    async def enforce(self, name: str = "all", **settings: Any) -> None:
        """Write a login enforcement. By default it requires the TOTP method for all userpass logins."""
        settings = settings or {"auth_method_types": "userpass"}
        await self.call(
            "update", f"identity/mfa/login-enforcement/{name}", {"mfa_method_ids": [self.method], **settings}
        )

    async def log_in(self, mfa: str = "", **request_fields: Any) -> Response:
        headers = {"X-Vault-MFA": mfa} if mfa else {}
        return await self.call(
            "update", "auth/userpass/login/ann", {"password": "p"}, "", headers=headers, **request_fields
        )

    async def begin(self, **request_fields: Any) -> str:
        """Start a login that requires MFA and return its MFA request ID."""
        requirement: dict[str, Any] = (await self.log_in(**request_fields)).auth["mfa_requirement"]
        id_: str = requirement["mfa_request_id"]
        return id_

    async def validate(self, request: str, *passcode: str, method: str = "", **request_fields: Any) -> Response:
        """Complete a pending login through ``sys/mfa/validate``."""
        payload = {method or self.method: list(passcode)}
        body = {"mfa_request_id": request, "mfa_payload": payload}
        return await self.call("update", "sys/mfa/validate", body, "", **request_fields)


@pytest.fixture(autouse=True)
def _deterministic_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make TOTP keys deterministic. With random keys, a test's invalid code would occasionally be valid."""
    monkeypatch.setattr(totp, "secrets", SimpleNamespace(token_bytes=random.Random(1).randbytes))


@pytest.fixture
async def server() -> AsyncIterator[MfaServer]:
    server = await MfaServer().prepare()
    yield server
    await server.seal()
