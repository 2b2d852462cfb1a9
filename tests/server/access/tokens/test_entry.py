"""Token entries, and their compatibility with earlier and later versions."""

import base64
import hashlib

import pytest
from caveau.common.errors import PermissionDenied, StoredByNewer
from caveau.server.access.tokens.entry import CREATOR, ORIGIN
from caveau.server.access.tokens.tokens import TokenEntry, token_key_of_lease


async def create_token(server, later, type_="service"):
    """Create a token with ``later`` fields, as a later version would store it, and return the token string."""
    now, uses = server.clock.time(), 5 if type_ == "service" else 0
    entry = TokenEntry(
        "", ("default",), "auth/token/create", now, creation_ttl=3600, type=type_, num_uses=uses, renewable=True
    )

    async def create(txn):
        return await server.tenant.tokens.create(txn, entry._replace(extensions=later))

    return (await server.tenant.store.run(create))[1]


@pytest.mark.parametrize("type_", ["service", "batch"])
async def test_a_later_field_that_can_be_ignored_changes_nothing(server, type_):
    token = await create_token(server, {"colour?": "red"}, type_)
    assert (await server.call("read", "auth/token/lookup-self", token=token)).data["policies"] == ("default",)


async def test_later_fields_survive_changes_of_the_token(server):
    token = await create_token(server, {"colour?": "red"})
    await server.call("update", "auth/token/renew-self", {"increment": "2h"}, token)
    entry = await server.tenant.tokens.lookup(server.tenant.store, token)
    assert entry.extensions == {"colour?": "red"}


@pytest.mark.parametrize("type_", ["service", "batch"])
async def test_a_token_with_an_unknown_restriction_is_rejected(server, type_):
    token = await create_token(server, {"only_on": "mondays", "colour?": "red"}, type_)
    with pytest.raises(StoredByNewer, match=r"\(only_on\): upgrade this server"):
        await server.call("read", "auth/token/lookup-self", token=token)


async def test_a_token_with_an_unknown_restriction_can_be_revoked(server):
    token = await create_token(server, {"only_on": "mondays"})
    (accessor,) = [
        candidate
        for candidate in (await server.call("list", "auth/token/accessors")).data["keys"]
        if (await server.call("update", "auth/token/lookup-accessor", {"accessor": candidate})).data["num_uses"] == 5
    ]
    await server.call("update", "auth/token/revoke-accessor", {"accessor": accessor})
    with pytest.raises(PermissionDenied):
        await server.call("read", "auth/token/lookup-self", token=token)


def test_later_fields_have_defaults():
    plain, entry = TokenEntry(), TokenEntry(extensions={"browser?": "Firefox", "creator?": ["entity", "team"]})
    assert (plain.browser, plain.creators) == ("", ())
    assert (entry.browser, entry.creators) == ("Firefox", (("entity", "team"),))


def test_the_lifetime_of_an_entry():
    entry = TokenEntry(creation_time=100.0, expire_time=160.0)
    assert (entry.granted_ttl, entry._replace(last_renewal=150.0).granted_ttl) == (60, 10)
    assert [entry.ttl(now) for now in (100.5, 160.0, 200.0)] == [59, 0, 0]
    assert (TokenEntry(creation_time=100.0).granted_ttl, TokenEntry().ttl(100.0)) == (0, 0)


def test_only_the_root_policy_makes_a_root_token():
    assert TokenEntry(policies=("a", "root")).is_root
    assert not TokenEntry(policies=("a",)).is_root


def test_bound_cidrs_restrict_addresses():
    bound = TokenEntry(bound_cidrs=("10.0.0.0/8",))
    assert (bound.allows_address("10.0.0.1"), bound.allows_address("11.0.0.1")) == (True, False)
    assert TokenEntry().allows_address("11.0.0.1")


@pytest.mark.parametrize(("namespace", "named"), [("", b"root"), ("team", b"team")])
def test_a_token_without_an_entity_is_a_client_by_its_policies_and_namespace(namespace, named):
    entry = TokenEntry(policies=("b", "a"), namespace=namespace)
    assert base64.b64decode(entry.client_id) == hashlib.sha256(b"a\x7fb\x00" + named).digest()
    assert entry._replace(entity_id="e").client_id == "e"


def test_the_lease_of_a_secret_belongs_to_no_token():
    assert token_key_of_lease("db/creds/web/" + "a" * 24, b"{}") == ""


@pytest.mark.parametrize(
    ("path", "type_", "expected"),
    [
        ("auth/userpass/login/ann", "service", True),
        ("auth/userpass/login/ann", "batch", False),
        ("auth/token/create", "service", False),
        ("sys/wrapping/wrap", "service", False),
    ],
)
def test_only_a_service_token_from_an_auth_method_is_a_direct_login(path, type_, expected):
    assert TokenEntry("", (), path, 0, type=type_).is_direct_login is expected


def test_all_creators_are_read_and_an_incomplete_one_is_not_dropped():
    entry = TokenEntry("", (), "auth/token/create", 0, extensions={CREATOR: ["ann", "", "bob", "team"]})
    assert entry.creators == (("ann", ""), ("bob", "team"))
    with pytest.raises(ValueError, match="shorter"):
        _ = entry._replace(extensions={CREATOR: ["ann", "", "bob"]}).creators


@pytest.mark.parametrize(
    ("fields", "is_shared"),
    [
        ({}, False),
        ({"entity_id": "ann"}, True),
        ({"path": "auth/a/login"}, True),
        ({"extensions": {ORIGIN: "c"}}, True),
    ],
)
def test_which_tokens_share_an_origin_for_rate_limits(fields, is_shared):
    first, second = (TokenEntry(path="auth/token/create", key=key)._replace(**fields) for key in "ab")
    assert (first.origin == second.origin) is is_shared
    assert first.origin != TokenEntry(path="auth/a/login", entity_id="bob").origin
