"""Templates use the alias metadata of a token's own login, although several hosts share the alias."""

import json
from contextlib import suppress

import jwt
import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.framework.totp import Totp
from caveau.server.access.tokens.entry import ALIAS_METADATA
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import add_user, allow, log_in
from caveau.tests.server.identity.oidc.conftest import CALLBACK, Provider
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

HOSTS = ("web", "mail")


class Hosts(Server):
    """``template`` stands for the name of a host, which each secret ID of the role has in its metadata."""

    async def post(self, path, token=None, /, **data):
        return await self.call("update", path, data, token)

    async def log_in(self, host):
        secret = await self.post(
            "auth/approle/role/hosts/secret-id", metadata=json.dumps({"host": host} if host else {})
        )
        return (await self.post("auth/approle/login", "", role_id="hosts", secret_id=secret.data["secret_id"])).auth

    async def token_of(self, host):
        return (await self.log_in(host))["client_token"]

    async def readable(self, token):
        names = []
        for host in HOSTS:
            with suppress(PermissionDenied):
                await self.call("read", f"kv/{host}", token=token)
                names.append(host)
        return names

    async def as_from_earlier_release(self, token):
        tenant = self.tenant
        entry = await tenant.tokens.lookup(tenant.store, token)
        extensions = {name: value for name, value in entry.extensions.items() if name != ALIAS_METADATA}

        async def rewrite(txn):
            tenant.tokens.put(txn, entry._replace(extensions=extensions))

        await tenant.store.run(rewrite)
        return token


@pytest.fixture
async def server():
    server = await Hosts().start(("kv",))
    await server.post("sys/auth/approle", type="approle")
    server.accessor = (await server.call("read", "sys/auth")).data["approle/"]["accessor"]
    server.template = f"{{{{identity.entity.aliases.{server.accessor}.metadata.host}}}}"
    paths = (f"kv/{server.template}", "auth/token/create*", "pki/*", "ssh/*", "identity/oidc/*", "sys/events/*")
    await server.policy("own", allow(*paths))
    await server.post("auth/approle/role/hosts", role_id="hosts", token_policies="own")
    for host in HOSTS:
        await server.post(f"kv/{host}", password=host)
    yield server
    await server.core.stop()


@pytest.mark.parametrize("kind", ["service", "batch"])
async def test_a_later_login_does_not_change_what_a_token_reads(server, kind):
    await server.post("auth/approle/role/hosts", token_type=kind)
    tokens = [await server.token_of(host) for host in ("", *HOSTS)]
    for _ in range(2):  # the second time from the cache
        assert [await server.readable(token) for token in tokens] == [[], ["web"], ["mail"]]


@pytest.mark.parametrize("kind", ["service", "batch"])
async def test_a_child_token_inherits_the_metadata_and_cannot_set_it(server, kind):
    web = await server.token_of("web")
    await server.log_in("mail")
    child = await server.token(by=await server.token(by=web), type=kind, meta={"host": "mail"})
    assert await server.readable(child) == ["web"]


async def test_a_token_role_does_not_exchange_the_metadata_for_that_of_a_later_login(server):
    web = await server.log_in("web")
    accessor = (await server.call("read", "sys/auth")).data["token/"]["accessor"]
    await server.post("identity/entity-alias", name="job", mount_accessor=accessor, canonical_id=web["entity_id"])
    await server.post("auth/token/roles/job", allowed_entity_aliases="job")
    role = {"at": "auth/token/create/job", "entity_alias": "job"}
    by_root = await server.token(["own"], **role)
    await server.log_in("mail")
    assert await server.readable(await server.token(by=web["client_token"], **role)) == ["web"]
    assert await server.readable(by_root) == ["web"]


async def test_a_login_that_waits_for_mfa_keeps_its_metadata(server):
    entity_id = (await server.log_in("web"))["entity_id"]
    method = (await server.post("identity/mfa/method/totp", issuer="a", qr_size=0)).data["method_id"]
    app = Totp("JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP")
    await server.post("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=entity_id, key=app.key)
    await server.post("identity/mfa/login-enforcement/a", mfa_method_ids=[method], identity_entity_ids=[entity_id])
    pending = (await server.log_in("web"))["mfa_requirement"]["mfa_request_id"]
    await server.log_in("mail")
    payload = {method: [app.code(app.counter(server.clock.time()))]}
    login = await server.post("sys/mfa/validate", "", mfa_request_id=pending, mfa_payload=payload)
    assert await server.readable(login.auth["client_token"]) == ["web"]


async def test_a_token_from_another_auth_method_keeps_the_values_from_its_login(server):
    machine = (await server.log_in("web"))["entity_id"]
    user = await add_user(server, "ann", token_policies="own")
    await server.post("identity/entity/merge", from_entity_ids=[user], to_entity_id=machine)
    token = await log_in(server, "ann")
    await server.log_in("mail")
    assert await server.readable(token) == ["web"]


async def test_a_token_from_an_earlier_release_keeps_the_values_that_it_had_at_the_upgrade(server):
    await server.policy(
        "own", allow("kv/*", "auth/token/create") + f'path "kv/{server.template}" {{ capabilities = ["deny"] }}'
    )
    old = await server.as_from_earlier_release(await server.token_of("web"))
    for host in ("mail", "other", ""):
        await server.log_in(host)
        assert await server.readable(old) == await server.readable(await server.token(by=old)) == ["mail"]


async def test_ssh_and_pki_roles_use_the_metadata_of_the_login(server):
    for engine in ("ssh", "pki"):
        await server.post(f"sys/mounts/{engine}", type=engine)
    await server.post("ssh/config/ca", key_type="ed25519")
    await server.post(
        "ssh/roles/own", key_type="ca", allow_user_certificates=True, allowed_users=server.template,
        allowed_users_template=True,
    )  # fmt: skip
    await server.post("pki/root/generate/internal", common_name="ca", key_type="ec")
    await server.post(
        "pki/roles/own", allowed_domains=server.template, allowed_domains_template=True, allow_bare_domains=True,
        key_type="ec", ttl="1h",
    )  # fmt: skip
    key = Ed25519PrivateKey.generate().public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
    web = await server.token_of("web")
    await server.log_in("mail")
    for path, field, data in (
        ("ssh/sign/own", "valid_principals", {"public_key": key}),
        ("pki/issue/own", "common_name", {}),
    ):
        await server.post(path, web, **{field: "web"}, **data)
        with pytest.raises(InvalidRequest):
            await server.post(path, web, **{field: "mail"}, **data)


def host_in(token):
    return jwt.decode(token, options={"verify_signature": False})["host"]


async def test_identity_tokens_and_oidc_scopes_use_the_metadata_of_the_login(server):
    template = f'{{"host": {server.template}}}'
    await server.post("identity/oidc/key/fast", algorithm="ES256", allowed_client_ids="*")
    await server.post("identity/oidc/role/own", key="fast", template=template)
    await server.post("identity/oidc/scope/host", template=template)
    await server.post("identity/oidc/provider/default", scopes_supported="host")
    await server.post(
        "identity/oidc/client/app", key="fast", redirect_uris=CALLBACK, assignments="allow_all", refresh_token_ttl="1h"
    )
    web = await server.log_in("web")
    await server.log_in("mail")
    assert (
        host_in((await server.call("read", "identity/oidc/token/own", token=web["client_token"])).data["token"])
        == "web"
    )
    client = (await server.call("read", "identity/oidc/client/app")).data
    app = Provider(server, web["client_token"], web["entity_id"], "", client)
    first = (await app.exchange(await app.code(scope="openid host"))).data
    refreshed = (await app.exchange("", grant_type="refresh_token", refresh_token=first["refresh_token"])).data
    for tokens in (first, refreshed):
        assert host_in(tokens["id_token"]) == (await app.userinfo(tokens["access_token"])).data["host"] == "web"


async def test_a_webhook_keeps_the_metadata_of_its_owners_login(server):
    await server.policy("own", allow("sys/events/webhooks/*", f"sys/events/subscribe/{server.template}"))
    await server.post(
        "sys/events/webhooks/a", await server.token_of("web"), url="http://127.0.0.1:1/", event_types="web"
    )
    await server.log_in("mail")
    assert "lacks permission" not in str((await server.call("read", "sys/events/webhooks/a")).warnings)
