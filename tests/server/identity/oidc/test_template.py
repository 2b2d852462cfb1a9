"""Claim templates."""

from types import SimpleNamespace

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.identity.oidc import template
from caveau.server.identity.store.records import Entity, Profile
from caveau.tests.server.identity.oidc.conftest import unverified_claims

ALIAS = SimpleNamespace(id="a-1", name="al", metadata={"m": "1"}, custom_metadata={"c": "2"})
GROUPS = [
    SimpleNamespace(id="g-2", name="ops", metadata={}),
    SimpleNamespace(id="g-1", name="dev", metadata={}),
]

ADA = SimpleNamespace(
    id="e-1", name='a"da', metadata={"k": "v", "a.b": "dotted"}, aliases={"acc": ALIAS}, groups=GROUPS
)


@pytest.mark.parametrize(
    ("directive", "value"),
    [
        ("identity.entity.id", "e-1"),
        ("identity.entity.name", 'a"da'),
        (" identity.entity.name ", 'a"da'),
        ("identity.entity.metadata", {"k": "v", "a.b": "dotted"}),
        ("identity.entity.metadata.k", "v"),
        ("identity.entity.metadata.a.b", "dotted"),
        ("identity.entity.metadata.none", ""),
        ("identity.entity.groups.names", ["dev", "ops"]),
        ("identity.entity.groups.ids", ["g-1", "g-2"]),
        ("identity.entity.aliases.acc.id", "a-1"),
        ("identity.entity.aliases.acc.name", "al"),
        ("identity.entity.aliases.acc.metadata", {"m": "1"}),
        ("identity.entity.aliases.acc.custom_metadata.c", "2"),
        ("identity.entity.aliases.none.name", ""),
        ("identity.entity.aliases.none.metadata", {}),
        ("time.now", 1000),
        ("time.now.plus.1h", 4600),
        ("time.now.plus.1.5h", 6400),
        ("time.now.minus.10s", 990),
    ],
)
def test_a_directive_renders_its_value(directive, value):
    assert template.render('{"x": [{{' + directive + "}}]}", ADA, 1000.9) == {"x": [value]}


def test_a_value_cannot_inject_json():
    evil = SimpleNamespace(**vars(ADA) | {"name": '", "admin": true, "x": "{{time.now}}'})
    assert template.render('{"n": {{identity.entity.name}}}', evil, 0) == {"n": evil.name}


@pytest.mark.parametrize(
    "text",
    [
        '{"x": {{identity.entity.secret}}}', '{"x": {{}}}', '{"x": {{time.now', "[1]", '"x"', "{", "x",
        '{"x": {{time.now.plus.soon}}}', '{"x": {{time.now.plus}}}', '{"x": "{{identity.entity.name}}"}', '{"x": NaN}',
        '{"x": {{identity.entity.name}}', "[" * 100_000,
    ],
)  # fmt: skip
def test_invalid_templates_are_rejected(text):
    with pytest.raises(InvalidRequest, match=r"^error parsing template"):
        template.check(text)


@pytest.mark.parametrize("claim", ["sub", "nonce"])
def test_a_directive_cannot_name_a_reserved_claim(claim):
    entity = Profile.of(Entity("id", claim, 0, 0), {}, ())
    assert template.render('{ {{identity.entity.name}}: "x", "y": 1}', entity, 0) == {"y": 1}


async def test_a_scope_cannot_forge_the_session_or_the_client(provider):
    for name, azp in (("forged", "forged"), ("true", provider.client["client_id"])):
        text = f'{{"sid": "forged", "azp": "{azp}", "{name}": 1}}'
        response = await provider.server.call("update", f"identity/oidc/scope/{name}", {"template": text})
        assert "never receive" in response.warnings[0]
    await provider.server.write("oidc/provider/default", scopes_supported="forged,true")
    for scopes, expected in (("forged", {"forged"}), ("forged true", {"forged", "true", "azp"})):
        claims = unverified_claims((await provider.tokens(scope=f"openid {scopes}"))["id_token"])
        assert claims.keys() & {"sid", "azp", "forged", "true"} == expected


async def test_an_identity_token_can_have_any_session_and_authorized_party(provider):
    await provider.server.write("oidc/role/r", key="fast", template='{"sid": "1", "azp": "billing"}')
    token = (await provider.server.call("read", "identity/oidc/token/r", token=provider.ada)).data["token"]
    assert unverified_claims(token).items() >= {("sid", "1"), ("azp", "billing")}


@pytest.mark.parametrize("claim", template.RESERVED_CLAIMS)
def test_reserved_claims_cannot_be_set(claim):
    with pytest.raises(InvalidRequest, match=f'top level key "{claim}" not allowed'):
        template.check(f'{{"{claim}": 1}}')
    template.check(f'{{"x": {{"{claim}": 1}}}}')
    with pytest.raises(InvalidRequest):  # Also rejected when written with a Unicode escape.
        template.check(f'{{"\\u{ord(claim[0]):04x}{claim[1:]}": 1}}')
