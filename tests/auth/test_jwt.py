"""JWT logins: role constraints, claim validation, and the sources of the signing keys."""

import asyncio
import json
import threading
import time
from base64 import urlsafe_b64encode

import jwt
import pytest
from caveau.auth.jwt import keysets
from caveau.auth.jwt.config import Config
from caveau.auth.jwt.keysets import KeySet
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.tests.auth.kubernetes_api import self_signed_context
from caveau.tests.server.harness import Server
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_fixed_response, serve_json
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.rsa_keys import OTHER_RSA as OTHER
from caveau.tests.support.rsa_keys import RSA as KEY
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519

MOUNT = "auth/jwt/"
ROLE = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault,other", "token_policies": "p"}
DEEP = {"a": {"b": "deep", "c/d": ["x", "y"]}}


def pem(key=KEY) -> str:
    form = serialization.PublicFormat.SubjectPublicKeyInfo
    return key.public_key().public_bytes(serialization.Encoding.PEM, form).decode()


def token(key=KEY, algorithm="RS256", kid=None, **overrides) -> str:
    """Return a signed JWT. Keyword arguments override claims, and None omits a claim."""
    now = int(time.time())
    claims = {
        "iss": "https://issuer", "sub": "ann", "aud": "vault", "iat": now, "nbf": now, "exp": now + 300,
        "groups": ["dev", "ops"], "email": "ann@x.y", "nested": DEEP, "n": 5, "flag": True,
        "_claim_names": {"many": "src1"},
    } | overrides  # fmt: skip
    claims = {name: value for name, value in claims.items() if value is not None} | {"unset": None}
    return jwt.encode(claims, key, algorithm, {"kid": kid} if kid else None)


@pytest.fixture
async def server():
    server = await Server().start()
    server.clock.advance(time.time() - server.clock.time())
    await server.call("update", "sys/auth/jwt", {"type": "jwt"})
    config = {"jwt_validation_pubkeys": pem(), "bound_issuer": "https://issuer", "default_role": "r"}
    await server.call("update", MOUNT + "config", config)
    await server.call("update", MOUNT + "role/r", ROLE)
    yield server
    await server.seal()


async def login(server, text=None, role="r", **request_fields):
    data = {"role": role, "jwt": token() if text is None else text}
    return (await server.call("update", MOUNT + "login", data, token="", **request_fields)).auth


async def test_a_token_logs_in(server):
    auth = await login(server)
    assert (auth["policies"], auth["metadata"]) == (("default", "p"), {"role": "r"})
    assert (await server.lookup(auth["client_token"]))["display_name"] == "jwt-ann"
    again = (await server.call("update", MOUNT + "login", {"jwt": token() + "\n"}, token="")).auth  # the default role
    assert again["entity_id"] == auth["entity_id"]


@pytest.mark.advisory("HCSEC-2024-11", "CVE-2024-5798")
@pytest.mark.parametrize(("claims", "problem"), [
    ({"iss": "https://other"}, "invalid issuer"),
    ({"aud": "x"}, "invalid audience"),
    ({"aud": None}, "invalid audience"),
    ({"aud": []}, "invalid audience"),
    ({"aud": ["x", "y"]}, "invalid audience"),
    ({"aud": "vault,other"}, "invalid audience"),
    ({"exp": 1}, "token is expired"),
    ({"nbf": 4_000_000_000}, "token not yet valid"),
    ({"iat": 4_000_000_000}, "issued in the future"),
    ({"exp": None, "nbf": None, "iat": None}, "no issued at"),
    ({"exp": None, "nbf": None, "iat": 1}, "token is expired"),
    ({"exp": "never"}, "the claim exp is not a time"),
    ({"sub": None}, 'claim "sub" not found'),
    ({"sub": "a\ud800"}, "not valid Unicode"),
])  # fmt: skip
async def test_invalid_claims_are_rejected(server, claims, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await login(server, token(**claims))


@pytest.mark.parametrize("claims", [{"exp": None}, {"exp": None, "nbf": None}, {"aud": ["x", "other"]}])
async def test_claims_that_may_be_missing_or_many(server, claims):
    await login(server, token(**claims))


def unsigned(header, claims) -> str:
    return ".".join(urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in (header, claims))


async def test_forged_tokens_are_rejected(server):
    claims = jwt.decode(token(), options={"verify_signature": False})
    public = pem()
    forged = [
        token(OTHER),
        token(ec.generate_private_key(ec.SECP256R1()), "ES256"),
        unsigned({"alg": "none"}, claims) + ".",
        jwt.api_jws.PyJWS().encode(json.dumps(claims).encode(), b"x" * 32, "HS256"),
        unsigned({"alg": "HS256"}, claims) + "." + "AAAA",
        jwt.encode(claims, KEY, "RS256", {"crit": ["x"], "x": 1}),  # an extension that must not be ignored
        token()[:-10] + "AAAAAAAAAA",
        token() + "." + token(),
        "", "x", "a.b.c", "x" * 100_000,
    ]  # fmt: skip
    assert public
    for text in forged:
        with pytest.raises(InvalidRequest, match=r"error validating token|missing token"):
            await login(server, text)


async def test_max_age_also_applies_to_tokens_that_clients_bring(server):
    await server.call("update", MOUNT + "role/r", {"max_age": "1h"})
    await login(server, token(auth_time=time.time() - 3000))
    for at in (time.time() - 4000, None):
        with pytest.raises(InvalidRequest, match="older than the role's max_age"):
            await login(server, token(auth_time=at))


async def test_a_role_type_that_is_empty_stands_for_the_default(server):
    """Terraform sends an empty role_type."""
    uris = {"allowed_redirect_uris": "http://localhost:8250/oidc/callback"}
    await server.call("update", MOUNT + "role/people", {"role_type": "", "user_claim": "sub"} | uris)
    assert (await server.call("read", MOUNT + "role/people")).data["role_type"] == "oidc"


async def test_several_keys_in_a_file(server):
    await server.call("update", MOUNT + "config", {"jwt_validation_pubkeys": f"# old\n{pem()}# new\n{pem(OTHER)}"})
    await login(server)
    await login(server, token(OTHER))


async def test_the_algorithms_can_be_restricted(server):
    keys = [ec.generate_private_key(ec.SECP384R1()), ed25519.Ed25519PrivateKey.generate()]
    config = {"jwt_validation_pubkeys": [pem(), *map(pem, keys)]}
    await server.call("update", MOUNT + "config", config)
    for text in (token(), token(keys[0], "ES384"), token(keys[1], "EdDSA"), token(KEY, "PS256")):
        await login(server, text)
    await server.call("update", MOUNT + "config", config | {"jwt_supported_algs": "ES384"})
    await login(server, token(keys[0], "ES384"))
    with pytest.raises(InvalidRequest, match="no known key"):
        await login(server)


@pytest.mark.advisory("HCSEC-2024-11", "CVE-2024-5798")
@pytest.mark.parametrize(("role", "problem"), [
    ({"bound_subject": "ann"}, ""),
    ({"bound_subject": "bob"}, "invalid subject"),
    ({"bound_claims": {"email": "ann@x.y", "groups": "ops"}}, ""),
    ({"bound_claims": {"groups": ["none", "dev"]}}, ""),
    ({"bound_claims": '{"groups": ["dev"]}'}, ""),  # from the command line
    ({"bound_claims": {"groups": ["none"]}}, 'claim "groups" does not match'),
    ({"bound_claims": {"absent": "a"}}, 'claim "absent" is missing'),
    ({"bound_claims": {"unset": None}}, 'claim "unset" is missing'),
    ({"bound_claims": {"n": 5, "flag": True}}, ""),
    ({"bound_claims": {"n": "5"}}, 'claim "n" does not match'),
    ({"bound_claims": {"n": True}}, 'claim "n" does not match'),
    ({"bound_claims": {"email": "*@x.y", "groups": "d*"}, "bound_claims_type": "glob"}, ""),
    ({"bound_claims": {"email": "*@x"}, "bound_claims_type": "glob"}, 'claim "email" does not match'),
    ({"bound_claims": {"email": "*@x.y"}}, 'claim "email" does not match'),
    ({"bound_claims": {"/nested/a/b": "deep", "/nested/a/c~1d/1": "y"}}, ""),
    ({"user_claim": "/nested/a/b", "user_claim_json_pointer": True}, ""),
    ({"user_claim": "n"}, "could not be converted to string"),
    ({"groups_claim": "many"}, "in too many groups to list in the token"),
    ({"bound_audiences": "", "bound_subject": "ann"}, "no audiences bound to the role"),
])  # fmt: skip
async def test_role_constraints(server, role, problem):
    await server.call("update", MOUNT + "role/q", ROLE | role)
    if not problem:
        await login(server, role="q")
        return
    with pytest.raises(InvalidRequest, match=problem):
        await login(server, role="q")


@pytest.mark.parametrize("text", ["{{ index .a }}", "{{.a", "{{ {.a} }}", "{{" * 400_000])
async def test_unsupported_policy_templates_are_rejected(server, text):
    role = ROLE | {"token_policies": ["x" + text], "token_policies_template_claims": True}
    with pytest.raises(InvalidRequest, match="not supported in token_policies"):
        await server.call("update", MOUNT + "role/q", role)


async def test_claims_map_to_metadata_policies_and_groups(server):
    await server.call("update", MOUNT + "role/q", ROLE | {
        "claim_mappings": {"email": "mail", "/nested/a/b": "deep", "absent": "none", "unset": "null", "n": "n",
                           "flag": "flag", "groups": "groups"},
        "groups_claim": "groups",
        "token_policies": "team-{{ .email }},{{.nested.a.b}}", "token_policies_template_claims": True,
    })  # fmt: skip
    accessor = (await server.call("read", "sys/auth")).data["jwt/"]["accessor"]
    group = (await server.call("update", "identity/group", {"type": "external", "policies": "of-group"})).data["id"]
    alias = {"name": "ops", "mount_accessor": accessor, "canonical_id": group}
    await server.call("update", "identity/group-alias", alias)
    auth = await login(server, role="q")
    assert auth["metadata"] == {"role": "q", "mail": "ann@x.y", "deep": "deep", "n": "5", "flag": "true",
                                "groups": '["dev","ops"]'}  # fmt: skip
    [alias] = (await server.call("read", f"identity/entity/id/{auth['entity_id']}")).data["aliases"]
    assert alias["metadata"] == auth["metadata"]
    assert auth["token_policies"] == ("deep", "default", "team-ann@x.y")
    assert auth["identity_policies"] == ("of-group",)


async def test_users_who_are_in_no_group(server):
    """Many issuers omit the groups claim for such users."""
    await server.call("update", MOUNT + "role/q", ROLE | {"groups_claim": "groups"})
    response = await server.call("update", MOUNT + "login", {"role": "q", "jwt": token(groups=None)}, token="")
    assert response.auth["policies"] == ("default", "p")
    assert response.warnings == ['the token has no claim "groups", so the user is not a member of any group']
    assert not (await server.call("update", MOUNT + "login", {"role": "q", "jwt": token(groups=[])}, token="")).warnings


async def test_a_token_is_renewable_while_its_role_exists(server):
    renewal = "update", "auth/token/renew-self"
    auth = await login(server)
    await server.call("update", MOUNT + "role/r", {"token_policies": "p,q"})  # for new tokens
    assert (await server.call(*renewal, token=auth["client_token"])).auth["policies"] == ("default", "p")
    await server.call("delete", MOUNT + "role/r")
    with pytest.raises(InvalidRequest, match="role of this token has been deleted"):
        await server.call(*renewal, token=auth["client_token"])


async def test_addresses(server):
    await server.call("update", MOUNT + "role/r", {"token_bound_cidrs": "10.0.0.0/8"})
    with pytest.raises(PermissionDenied):
        await login(server)


class Issuer:
    """A mock issuer that publishes its keys and counts how often they are fetched."""

    def __init__(self) -> None:
        self.keys = {"1": KEY}
        self.fetches, self.down, self.address = 0, False, ""
        self.awake = threading.Event()
        self.awake.set()

    def handle(self, request, body):
        self.awake.wait()
        if self.down:
            self.fetches += 1
            raise ErrorResponse(503, {})
        if request.path == "/.well-known/openid-configuration":
            return {"issuer": self.address, "jwks_uri": f"{self.address}/keys"}
        self.fetches += 1
        to_jwk = jwt.algorithms.RSAAlgorithm.to_jwk
        keys = [{**to_jwk(key.public_key(), as_dict=True), "kid": kid} for kid, key in self.keys.items()]
        return {"keys": [*keys, {"kty": "oct", "k": "AAAA"}, {"kty": "new"}]}


@pytest.fixture
def issuer():
    mock = Issuer()
    with serve_json(mock.handle) as address:
        mock.address = f"http://{address}"
        yield mock
        mock.awake.set()


async def test_keys_of_an_issuer_are_fetched_when_they_are_needed(server, issuer):
    await server.call("update", MOUNT + "config", {"oidc_discovery_url": issuer.address})
    before = issuer.fetches
    for _ in range(3):
        await login(server, token(kid="1", iss=issuer.address))
    assert issuer.fetches == before + 1
    with pytest.raises(InvalidRequest, match="invalid issuer"):
        await login(server, token(kid="1"))
    issuer.keys = {"2": OTHER}
    server.clock.advance(11)
    await login(server, token(OTHER, kid="2", iss=issuer.address))
    assert issuer.fetches == before + 2
    for _ in range(5):  # unknown key IDs must not trigger fetches
        with pytest.raises(InvalidRequest, match="no known key"):
            await login(server, token(kid="3", iss=issuer.address))
    assert issuer.fetches == before + 2


async def test_a_new_key_after_the_clock_was_put_back(server, issuer):
    await server.call("update", MOUNT + "config", {"jwks_url": f"{issuer.address}/keys"})
    server.clock.advance(7200)
    now = int(server.clock.time())
    await login(server, token(kid="1", iat=now, nbf=now, exp=now + 60))
    server.clock.advance(60)
    server.clock.step(-7260)
    issuer.keys = {"2": OTHER}
    await login(server, token(OTHER, kid="2"))


async def test_an_outage_of_the_issuer_does_not_matter_while_its_keys_are_known(server, issuer):
    await server.call("update", MOUNT + "config", {"jwks_url": f"{issuer.address}/keys"})
    await login(server, token(kid="1"))
    issuer.down = True
    server.clock.advance(400)
    now, before = int(server.clock.time()), issuer.fetches
    for _ in range(3):
        await login(server, token(kid="1", iat=now, nbf=now, exp=now + 60))
    assert issuer.fetches == before + 1  # each fetch could be slow


async def test_a_hanging_issuer_does_not_delay_logins_with_a_cached_key(server, issuer, monkeypatch):
    monkeypatch.setattr(keysets, "_REFRESH_WAIT_SECONDS", 0.01)
    await server.call("update", MOUNT + "config", {"jwks_url": f"{issuer.address}/keys"})
    await login(server, token(kid="1"))
    issuer.awake.clear()
    server.clock.advance(4000)
    now = int(server.clock.time())
    unknown = asyncio.create_task(login(server, token(OTHER, kid="2", iat=now, nbf=now, exp=now + 60)))
    async with asyncio.timeout(60):
        for _ in range(3):
            await login(server, token(kid="1", iat=now, nbf=now, exp=now + 60))
    assert not unknown.done()
    issuer.keys = {"2": OTHER}
    issuer.awake.set()
    await unknown


@pytest.fixture
def other_issuer():
    """An issuer with TLS, and the settings for its key set."""
    context, ca = self_signed_context()
    mock = Issuer()
    mock.keys = {"2": OTHER}
    with serve_json(mock.handle, context) as address:
        yield mock, {"jwks_url": f"https://{address}/keys", "jwks_ca_pem": ca}


async def test_several_key_sets(server, issuer, other_issuer):
    """An unavailable key set does not affect tokens from the other key sets."""
    other, settings = other_issuer
    pairs = [{"jwks_url": f"{issuer.address}/keys"}, settings]
    await server.call("update", MOUNT + "config", {"jwks_pairs": pairs})
    assert list((await server.call("read", MOUNT + "config")).data["jwks_pairs"]) == pairs
    await login(server, token(kid="1"))
    await login(server, token(OTHER, kid="2"))
    issuer.down = True
    other.keys = {"3": OTHER}
    server.clock.advance(11)
    await login(server, token(OTHER, kid="3"))
    await login(server, token(kid="1"))


@pytest.fixture
def redirects(issuer):
    """Two URLs that redirect to the issuer's keys, the second over TLS, and the CA certificate of the second."""
    context, ca = self_signed_context()
    location = f"{issuer.address}/keys"
    response = f"HTTP/1.1 302 Found\r\nLocation: {location}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".encode()
    with serve_fixed_response(response) as plain_url, serve_fixed_response(response, context) as tls_url:
        yield f"http://{plain_url}", f"https://{tls_url}", ca


async def test_an_issuer_that_has_moved(server, issuer, redirects):
    plain_url, tls_url, ca = redirects
    await server.call("update", MOUNT + "config", {"jwks_url": plain_url})
    await login(server, token(kid="1"))
    fetches = issuer.fetches
    for config, problem in (
        ({"oidc_discovery_url": plain_url}, "does not match oidc_discovery_url"),
        ({"jwks_url": tls_url, "jwks_ca_pem": ca}, "redirects to an address without TLS"),
        ({"jwks_url": tls_url, "oidc_discovery_ca_pem": ca}, "self-signed certificate"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", MOUNT + "config", config)
    assert issuer.fetches == fetches + 1


async def test_a_pending_login_fails_if_the_configuration_changes(server, issuer):
    keys = KeySet(Config(jwks_url=f"{issuer.address}/keys"), server.clock)
    waiting = asyncio.create_task(keys.verify(token()))
    await asyncio.sleep(0)
    await keys.close()
    with pytest.raises(InvalidRequest, match="has changed"):
        await waiting


async def test_an_unreachable_issuer(server, issuer):
    config = {"jwks_url": f"http://{REFUSING_ADDRESS}/keys"}
    with pytest.raises(InvalidRequest, match="error checking jwks URL"):
        await server.call("update", MOUNT + "config", config)
    response = await server.call("update", MOUNT + "config", config | {"skip_jwks_validation": True})
    assert "error checking jwks URL" in response.warnings[0]
    with pytest.raises(InvalidRequest, match="the keys of the issuer cannot be fetched"):
        await login(server)
    await appears(server.core, "login_data", MOUNT)
    await server.call("update", MOUNT + "config", {"jwks_url": f"{issuer.address}/keys"})
    await login(server)
    await clears(server.core, "login_data")


@pytest.mark.parametrize(("values", "problem"), [
    ({}, "exactly one of"),
    ({"jwks_url": "x", "oidc_discovery_url": "x"}, "exactly one of"),
    ({"jwt_validation_pubkeys": "x"}, "does not contain any valid public keys"),
    ({"jwt_validation_pubkeys": pem(), "jwt_supported_algs": "HS256"}, "unsupported signing algorithm"),
    ({"jwks_url": "https://x", "jwks_ca_pem": "x"}, "not in PEM format"),
    ({"jwks_url": "https://x", "jwks_pairs": [{"jwks_url": "https://x"}]}, "exactly one of"),
    ({"jwks_pairs": [{"jwks_url": "https://x", "jwks_ca_pem": "x"}]}, "not in PEM format"),
    ({"jwks_pairs": [{"jwks_ca_pem": ""}]}, "a list of objects with jwks_url"),
    ({"jwks_pairs": "https://x"}, "a list of objects with jwks_url"),
    ({"jwks_url": "https://x", "oidc_client_id": "x", "oidc_client_secret": "x"}, "'oidc_discovery_url' must be set"),
])  # fmt: skip
async def test_invalid_configurations_are_rejected(server, values, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", MOUNT + "config", values)


GITHUB = {
    "aud": "https://vault.example.net", "iss": "https://token.actions.githubusercontent.com",
    "sub": "repo:house/shop:environment:production", "repository": "house/shop", "repository_id": "74",
    "repository_owner": "house", "repository_owner_id": "65", "repository_visibility": "private",
    "ref": "refs/heads/main",
    "ref_type": "branch", "ref_protected": "true", "environment": "production", "event_name": "push", "actor": "ann",
    "workflow": "deploy", "workflow_ref": "house/shop/.github/workflows/deploy.yml@refs/heads/main",
    "job_workflow_ref": "house/shop/.github/workflows/deploy.yml@refs/heads/main", "run_id": "1", "run_attempt": "1",
    "runner_environment": "github-hosted", "sha": "0" * 40, "head_ref": "", "base_ref": "",
}  # fmt: skip
GITLAB = {
    "aud": "https://vault.example.net", "iss": "https://gitlab.com",
    "sub": "project_path:house/shop:ref_type:branch:ref:main",
    "project_path": "house/shop", "project_id": "22", "namespace_path": "house", "namespace_id": "72", "ref": "main",
    "ref_type": "branch", "ref_path": "refs/heads/main", "ref_protected": "true", "environment": "production",
    "environment_protected": "true", "deployment_tier": "production", "pipeline_id": "1", "pipeline_source": "push",
    "job_id": "2", "user_login": "ann", "user_email": "ann@house.example", "runner_environment": "gitlab-hosted",
    "sha": "0" * 40, "project_visibility": "private", "groups_direct": ["house/dev"],
}  # fmt: skip


@pytest.mark.parametrize(("job", "bound", "user"), [
    (GITHUB, {"repository": "house/shop", "ref": "refs/heads/main", "environment": "production"}, "repository"),
    (GITLAB, {"project_path": "house/shop", "ref": "main", "ref_protected": "true"}, "project_path"),
], ids=["GitHub Actions", "GitLab CI"])  # fmt: skip
async def test_jobs_log_in_for_their_repository_only(server, job, bound, user):
    """The setup follows ``docs/ci.md``, and the claims are those that both services document."""
    await server.call("update", MOUNT + "config", {"jwt_validation_pubkeys": pem(), "bound_issuer": job["iss"]})
    await server.call("update", MOUNT + "role/deploy", {
        "role_type": "jwt", "user_claim": user, "bound_audiences": job["aud"], "bound_claims": bound,
        "token_policies": "deploy",
    })  # fmt: skip
    auth = await login(server, token(**job), "deploy")
    assert auth["token_policies"] == ("default", "deploy")
    for name in bound:
        with pytest.raises(InvalidRequest, match=f'claim "{name}" does not match'):
            await login(server, token(**job | {name: "other"}), "deploy")
    with pytest.raises(InvalidRequest, match="invalid issuer"):
        await login(server, token(**job | {"iss": "https://elsewhere.example"}), "deploy")


async def test_an_unverified_access_token_is_not_added_to_metadata(server):
    await server.call("update", MOUNT + "role/r", {"oauth2_metadata": "access_token"})
    data = {"role": "r", "jwt": token(), "distributed_claim_access_token": "x"}
    assert (await server.call("update", MOUNT + "login", data, token="")).auth["metadata"] == {"role": "r"}


def test_many_claim_mappings_are_validated_in_linear_time():
    from caveau.auth.jwt.roles import Role

    class Key(str):
        comparisons = 0
        __hash__ = str.__hash__

        def __eq__(self, other):
            Key.comparisons += 1
            return str.__eq__(self, other)

    mappings = {str(number): Key(number) for number in range(1000)}
    Role(role_type="jwt", user_claim="sub", bound_subject="ann", claim_mappings=mappings).check()
    assert Key.comparisons < 5000
