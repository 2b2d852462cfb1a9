"""A user's factors change in one place, and only with proof or permission."""

import ast
from contextlib import nullcontext
from pathlib import Path

import caveau
import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.framework.totp import Totp, parse_url
from caveau.server.identity.mfa.factors import CredentialVerifier
from caveau.tests.server.identity.accounts import allow

GENERATE = "identity/mfa/method/totp/generate"
SERVER = Path(caveau.__file__).parent / "server"
WRITERS = {
    "identity/mfa/changes.py": {"change_factors", "remove_factors", "remove_passkeys_without_2fa", "close"},
    # These own the storage keys, or record that a factor was used.
    "identity/store/mfa_records.py": {"__init__", "secrets", "key", "held_by"},
    "identity/mfa/factors.py": {"mark_used"},
    "identity/store/passkey_records.py": {"__init__", "of", "has_any", "replace_passkeys", "record_use"},
    # A method can be deleted only if no enforcement uses its keys, and a migration fills a new store.
    "identity/mfa/enforcer.py": {"delete_method", "delete_secrets"},
    "offline/adoption/identity.py": {"_migrate_totp_secrets"},
}


def reaches_factor_storage(node):
    match node:
        case ast.Call(func=ast.Attribute(attr="secrets"), args=[_]):
            return True
        case ast.Attribute(attr="replace_passkeys" | "_by_entity" | "_secrets"):
            return True
        case ast.Constant(value=str(text)):
            return text.endswith(("mfa/totp/", "identity/passkey/"))
    return False


def test_no_other_code_writes_factors():
    writers = {}
    for file in SERVER.rglob("*.py"):
        if any(word in (text := file.read_text()) for word in ("mfa", "passkey")):
            for function in ast.walk(ast.parse(text)):
                if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef) and any(
                    map(reaches_factor_storage, ast.walk(function))
                ):
                    writers.setdefault(file.relative_to(SERVER).as_posix(), set()).add(function.name)
    assert writers == WRITERS, "change factors with change_factors"


@pytest.fixture
async def token(server):
    """A token of ann from before any enforcement, with the permission to generate her own keys."""
    await server.policy("p", allow(GENERATE, "auth/token/create*"))
    return (await server.log_in()).auth["client_token"]


async def generate(server, token, method, **proof):
    response = await server.call("update", GENERATE, {"method_id": method, **proof}, token)
    return Totp(parse_url(response.data["url"])["secret"])


@pytest.mark.parametrize("kind", ["child", "role", "batch"])
async def test_only_a_direct_login_generates_a_key(server, token, kind):
    await server.call("update", "auth/token/roles/app")
    await server.call("update", "auth/userpass/users/ann", {"token_type": "batch"})
    if kind == "batch":
        other = await server.log_in()
    else:
        other = await server.call("update", "auth/token/create" + "/app" * (kind == "role"), token=token)
    with pytest.raises(InvalidRequest, match="only a token issued at login"):
        await generate(server, other.auth["client_token"], server.method)
    await server.policy("p", allow("identity/mfa/method/totp/*"))
    assert await generate(server, other.auth["client_token"], server.method)


@pytest.mark.parametrize("use", ["alternative", "additional", "unused"])
async def test_a_second_key_needs_a_code_of_the_first(server, token, use):
    app, spare = await server.app(), await server.totp("spare")
    await server.enforce(
        mfa_method_ids=[server.method, *[spare] * (use == "alternative")], auth_method_types="userpass"
    )
    if use == "additional":
        await server.enforce("also", mfa_method_ids=[spare], auth_method_types="userpass")
    with pytest.raises(InvalidRequest, match="current_code is required"):
        await generate(server, token, spare)
    new = await generate(server, token, spare, confirm=True)
    with pytest.raises(InvalidRequest, match="current_code is required"):
        await generate(server, token, spare, confirm=True, key=new.key, code=server.code(new))
    assert await generate(server, token, spare, current_code=server.code(app))


async def test_the_code_must_satisfy_every_enforcement_that_the_new_key_would(server, token):
    other, spare = await server.totp("other"), await server.totp("spare")
    app, other_app = await server.app(), await server.app(other)
    await server.enforce("one", mfa_method_ids=[server.method, spare], auth_method_types="userpass")
    await server.enforce("two", mfa_method_ids=[other, spare], auth_method_types="userpass")
    with pytest.raises(InvalidRequest, match="several authenticators"):
        await generate(server, token, spare, current_code=server.code(app))
    await server.enforce("one", mfa_method_ids=[server.method, other, spare])
    assert await generate(server, token, spare, current_code=server.code(other_app))


async def test_with_several_enforcements_one_code_is_enough_where_it_can_be(server, token):
    other, spare, unused = [await server.totp(name) for name in ("other", "spare", "unused")]
    app, other_app = await server.app(), await server.app(other)
    await server.enforce("one")
    await server.enforce("two", mfa_method_ids=[other, spare], auth_method_types="userpass")
    assert await generate(server, token, spare, current_code=server.code(other_app))
    assert await generate(server, token, unused, current_code=server.code(app))


async def test_adding_and_removing_keys_are_separate_permissions(server):
    for action in ("generate", "destroy"):
        await server.policy(action, allow(path := f"identity/mfa/method/totp/admin-{action}"))
        ids = {"method_id": server.method, "entity_id": server.ann}
        await server.call("update", path, ids, await server.token([action]))
        assert bool(await server.keys_stored("namespaces/root/identity/mfa/totp/")) == (action == "generate")


async def test_an_alternative_to_duo_needs_a_recent_login_that_was_subject_to_it(server, token):
    duo = await server.create("duo", "duo", secret_key="s", integration_key="i", api_hostname="localhost")
    await server.call("update", "sys/auth/other", {"type": "userpass"})
    accessor = (await server.call("read", "sys/auth/other")).data["accessor"]
    alias = {"name": "ann", "canonical_id": server.ann, "mount_accessor": accessor}
    await server.call("update", "identity/entity-alias", alias)
    await server.enforce(mfa_method_ids=[duo, server.method], auth_method_accessors=[accessor])
    with pytest.raises(InvalidRequest, match="log in with the auth method"):
        await generate(server, token, server.method)
    await server.enforce(mfa_method_ids=[duo, server.method], identity_entity_ids=[server.ann])
    server.clock.advance(300)
    assert await generate(server, token, await server.totp("unused"))
    server.clock.advance(1)
    for method in (server.method, await server.totp("also-unused")):
        with pytest.raises(InvalidRequest, match="log in again"):
            await generate(server, token, method)


async def test_a_code_does_not_count_if_its_key_is_replaced_during_the_login(server, monkeypatch):
    await server.enforce()
    code, verify = server.code(await server.app()), CredentialVerifier.verify

    async def verify_and_replace(verifier, method):
        verified = await verify(verifier, method)
        ids = {"method_id": server.method, "entity_id": server.ann}
        await server.call("update", "identity/mfa/method/totp/admin-destroy", ids)
        await server.app()
        return verified

    monkeypatch.setattr(CredentialVerifier, "verify", verify_and_replace)
    with pytest.raises(PermissionDenied, match="code already used"):
        await server.validate(await server.begin(), code)


@pytest.mark.parametrize(("denied", "blocks"), [("identity/mfa/self/*", True), ("identity/*", False)])
async def test_a_deny_for_self_service_covers_generate(server, token, denied, blocks):
    await server.policy("p", allow(GENERATE) + f'path "{denied}" {{ capabilities = ["deny"] }}')
    with pytest.raises(PermissionDenied, match="blocks identity/mfa/self") if blocks else nullcontext():
        await generate(server, token, server.method)


@pytest.mark.parametrize(("rules", "blocks"), [
    ({"identity/*": "read"}, False),
    ({"*": "list"}, False),
    ({"identity/*": "deny"}, True),
    ({"identity/*": "deny", "identity/mfa/*": "read"}, True),
    ({"identity/mfa/self/*": "read"}, True),
])  # fmt: skip
async def test_only_a_deny_or_a_rule_for_self_service_blocks_it(server, token, rules, blocks):
    await server.policy("p", "".join(f'path "{path}" {{ capabilities = ["{op}"] }}\n' for path, op in rules.items()))
    with pytest.raises(PermissionDenied) if blocks else nullcontext():
        await server.call("update", "identity/mfa/self/generate", token=token)
    with pytest.raises(PermissionDenied):  # this route needs a rule that grants it
        await server.call("update", "identity/self/sessions/revoke", {"all": True}, token)
