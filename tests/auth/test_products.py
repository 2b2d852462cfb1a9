"""``provider_config``: groups and claims that some OpenID providers do not put into their tokens."""

import asyncio
import json
import time
from urllib.parse import parse_qs, urlsplit

import jwt
import pytest
from caveau.auth.jwt.config import Config
from caveau.auth.jwt.keysets import KeySet
from caveau.auth.jwt.products import gsuite
from caveau.auth.jwt.provider import Provider
from caveau.clouds import azure_hosts
from caveau.common.clock import SystemClock
from caveau.common.errors import InvalidRequest
from caveau.common.host import pod
from caveau.tests.auth.kubernetes_api import kubernetes_api, self_signed_context
from caveau.tests.auth.test_jwt import KEY, OTHER, pem, token
from caveau.tests.server.harness import Server
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json
from cryptography.hazmat.primitives import serialization

MOUNT = "auth/jwt/"
PRIVATE = OTHER.private_bytes(
    serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
).decode()


@pytest.fixture
async def server():
    """A server whose external groups ``ops`` and ``all`` each have a policy of the same name."""
    server = await Server().start()
    server.clock.advance(time.time() - server.clock.time())
    await server.call("update", "sys/auth/jwt", {"type": "jwt"})
    role = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault", "groups_claim": "teams"}
    await server.call("update", MOUNT + "role/r", role | {"claim_mappings": {"/House/floor": "floor"}})
    accessor = (await server.call("read", "sys/auth")).data["jwt/"]["accessor"]
    for name in ("ops", "all"):
        group = (await server.call("update", "identity/group", {"type": "external", "policies": name})).data["id"]
        alias = {"name": name, "mount_accessor": accessor, "canonical_id": group}
        await server.call("update", "identity/group-alias", alias)
    yield server
    await server.seal()


async def login(server, text, **more):
    return (await server.call("update", MOUNT + "login", {"role": "r", "jwt": text, **more}, token="")).auth


async def configure(server, settings, **more):
    await server.call("update", MOUNT + "config", {"jwt_validation_pubkeys": pem(), "provider_config": settings} | more)


@pytest.mark.parametrize(("provider", "teams"), [("secureauth", "ops, all"), ("ibmisam", "ops  all")])
async def test_names_of_groups_in_one_text(server, provider, teams):
    await configure(server, {"provider": provider})
    for value in (teams, ["ops", "all"]):
        assert set((await login(server, token(teams=value)))["identity_policies"]) == {"ops", "all"}


@pytest.fixture
def azure():
    """Azure AD and Microsoft Graph at one address, and the CA of its certificate."""
    context, ca = self_signed_context()

    def handle(request, body):
        host = request.headers["Host"]
        match request.path:
            case "/.well-known/openid-configuration":
                return {"issuer": f"https://{host}", "jwks_uri": f"https://{host}/keys", "msgraph_host": host}
            case "/keys":
                return {"keys": [jwt.algorithms.RSAAlgorithm.to_jwk(KEY.public_key(), as_dict=True)]}
            case "/v1.0/me/getMemberObjects":
                assert json.loads(body) == {"securityEnabledOnly": False}
                if request.headers["Authorization"] != "Bearer of ann":
                    raise ErrorResponse(401, {"error": {"code": "InvalidAuthenticationToken"}})
                return {"value": ["ops", "all"]}
        raise AssertionError(request.path)

    with serve_json(handle, context) as host:
        yield f"https://{host}", ca


async def test_users_of_azure_with_too_many_groups_for_a_token(server, azure, hanging):
    address, ca = azure
    source = {"_claim_names": {"teams": "src1"}, "_claim_sources": {"src1": {"endpoint": hanging}}}
    config = {"jwt_validation_pubkeys": "", "oidc_discovery_url": address, "oidc_discovery_ca_pem": ca}
    await configure(server, {"provider": "azure"}, **config)
    text = token(iss=address, **source)
    async with asyncio.timeout(60):  # the endpoint in the token must not be contacted
        auth = await login(server, text, distributed_claim_access_token="of ann")
    assert set(auth["identity_policies"]) == {"ops", "all"}
    implicit = token(iss=address, hasgroups=True, _claim_names=None)  # of the implicit flow
    auth = await login(server, implicit, distributed_claim_access_token="of ann")
    assert set(auth["identity_policies"]) == {"ops", "all"}
    assert (await login(server, token(iss=address, teams=["ops"])))["identity_policies"] == ("ops",)
    for wrong, problem in (("", "no access token is available"), ("of bob", "failed to fetch groups .* status 401")):
        with pytest.raises(InvalidRequest, match=problem):
            await login(server, text, distributed_claim_access_token=wrong)


@pytest.fixture
def google(monkeypatch):
    """A mock Directory API in which ann is in "ops", and "ops" and "all" contain each other. Yields a service account
    key.
    """

    def handle(request, body):
        url = urlsplit(request.path)
        query = {name: values[0] for name, values in parse_qs(url.query or body.decode()).items()}
        if url.path == "/token":
            audience = f"http://{request.headers['Host']}/token"
            claims = jwt.decode(query["assertion"], OTHER.public_key(), ["RS256"], audience=audience)
            assert (claims["iss"], claims["sub"]) == ("caveau@house.example", "admin@house.example")
            return {"access_token": "of admin", "expires_in": 3600}
        assert request.headers["Authorization"] == "Bearer of admin"
        if url.path == "/users/ann":
            assert query == {"projection": "custom", "customFieldMask": "House,Car"}
            return {"primaryEmail": "ann@house.example", "customSchemas": {"House": {"floor": "3"}, "sub": "bob"}}
        assert url.path == "/groups"
        if query["userKey"] == "ann" and "pageToken" not in query:
            return {"groups": [{"email": "other"}], "nextPageToken": "2"}
        return {"groups": [{"email": {"ann": "ops", "ops": "all", "all": "ops"}.get(query["userKey"], "other")}]}

    with serve_json(handle) as host:
        monkeypatch.setattr(gsuite, "_DIRECTORY_URL", f"http://{host}")
        yield {"client_email": "caveau@house.example", "private_key": PRIVATE, "token_uri": f"http://{host}/token"}


async def test_groups_and_custom_fields_of_google_workspace(server, google, tmp_path):
    settings = {
        "provider": "gsuite", "gsuite_service_account": json.dumps(google), "fetch_groups": True,
        "gsuite_admin_impersonate": "admin@house.example", "fetch_user_info": "true",
        "user_custom_schemas": "House,Car",
    }  # fmt: skip
    await configure(server, settings)
    auth = await login(server, token())
    assert (auth["metadata"]["floor"], auth["identity_policies"]) == ("3", ("ops",))
    await asyncio.to_thread((tmp_path / "key.json").write_text, json.dumps(google))
    await configure(server, settings | {
        "groups_recurse_max_depth": 5, "gsuite_service_account": str(tmp_path / "key.json"),
    })  # fmt: skip
    assert set((await login(server, token()))["identity_policies"]) == {"ops", "all"}
    assert "gsuite_service_account" not in (await server.call("read", MOUNT + "config")).data["provider_config"]
    await configure(server, settings | {"gsuite_service_account": str(tmp_path)})
    with pytest.raises(InvalidRequest, match="gsuite_service_account: must be the content itself"):
        await login(server, token())


async def test_a_namespace_cannot_use_the_key_files_of_the_server(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "sys/auth/jwt", {"type": "jwt"}, namespace="team/")
    settings = {"provider": "gsuite", "gsuite_admin_impersonate": "a", "gsuite_service_account": "/etc/google.json"}
    config = {"jwt_validation_pubkeys": pem(KEY), "provider_config": settings}
    await server.call("update", MOUNT + "config", config)
    with pytest.raises(InvalidRequest, match="gsuite_service_account: must be the content itself"):
        await server.call("update", MOUNT + "config", config, namespace="team/")
    settings["gsuite_service_account"] = "{}"
    await server.call("update", MOUNT + "config", config, namespace="team/")


@pytest.fixture
def okta():
    """An authorization server of Okta, and the API with the groups of ann."""
    context, ca = self_signed_context()

    def handle(request, body):
        address = f"https://{request.headers['Host']}"
        match request.path:
            case "/oauth2/default/.well-known/openid-configuration":
                return {"issuer": f"{address}/oauth2/default", "jwks_uri": f"{address}/keys"}
            case "/keys":
                return {"keys": [jwt.algorithms.RSAAlgorithm.to_jwk(KEY.public_key(), as_dict=True)]}
        assert (request.path, request.headers["Authorization"]) == ("/api/v1/users/ann/groups", "SSWS key")
        return [{"profile": {"name": name}} for name in ("ops", "all", "everyone")]

    with serve_json(handle, context) as host:
        yield f"https://{host}/oauth2/default", ca


async def test_users_of_okta_with_too_many_groups_for_a_token(server, okta):
    issuer, ca = okta
    config = {"jwt_validation_pubkeys": "", "oidc_discovery_url": issuer, "oidc_discovery_ca_pem": ca}
    fetching = {"provider": "okta", "fetch_groups": True, "api_token": "key", "groups_cap": 2}
    few, many, none = (token(iss=issuer, teams=teams) for teams in (["ops"], ["ops", "x"], None))
    for settings, text, groups in (
        (fetching, few, {"ops"}), (fetching, many, {"ops", "all"}), (fetching, none, {"ops", "all"}),
        (fetching | {"groups_filter": "^a"}, many, {"all"}), (fetching | {"fetch_groups": False}, many, {"ops"}),
    ):  # fmt: skip
        await configure(server, settings, **config)
        assert set((await login(server, text))["identity_policies"]) == groups
    assert "api_token" not in (await server.call("read", MOUNT + "config")).data["provider_config"]


async def test_a_stored_groups_filter_that_re2_rejects_keeps_its_meaning(server, monkeypatch):
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("caveau.auth.jwt.products.okta.Okta.check_new_config", lambda self: None)
        await configure(server, {"provider": "okta", "groups_filter": "^(?!ops)"})
    await server.seal()
    await server.unseal()
    with monkeypatch.context() as patch:
        # Python's ``re`` needs seconds to compile some patterns, so a new filter must not reach it.
        patch.setattr("caveau.auth.jwt.products.okta.compile_legacy", pytest.fail)
        with pytest.raises(InvalidRequest, match=r"groups_filter: .*no lookaround"):
            await configure(server, {"provider": "okta", "groups_filter": "^(?!dev)"})
    assert set((await login(server, token(teams=["ops", "all"])))["identity_policies"]) == {"all"}
    assert (await server.call("read", MOUNT + "config")).data["provider_config"]["groups_filter"] == "^(?!ops)"
    await configure(server, {"provider": "okta", "groups_filter": "^[[:alpha:]]l"})
    assert set((await login(server, token(teams=["ops", "all"])))["identity_policies"]) == {"all"}


@pytest.fixture
def issuer():
    """The URL of a provider, and the forms that its token endpoint has received."""
    forms = []

    def handle(request, body):
        address = f"http://{request.headers['Host']}"
        if request.path == "/token":
            forms.append({name: values[0] for name, values in parse_qs(body.decode()).items()})
        return {"issuer": address, "jwks_uri": f"{address}/keys", "token_endpoint": f"{address}/token", "keys": []}

    with serve_json(handle) as host:
        yield f"http://{host}", forms


async def test_clients_without_a_secret(issuer, monkeypatch, tmp_path):
    """Covers public clients, and clients that authenticate with the workload identity of their pod."""
    await asyncio.to_thread((tmp_path / "token").write_text, "of this pod\n")
    monkeypatch.setenv("AZURE_FEDERATED_TOKEN_FILE", str(tmp_path / "token"))
    address, forms = issuer
    for settings in ({}, {"provider": "azure", "use_workload_identity": True}):
        config = Config(oidc_discovery_url=address, oidc_client_id="app", provider_config=settings)
        config.check()
        keys = KeySet(config, SystemClock(), server_credentials=True)
        provider = Provider(config, keys, SystemClock())
        if settings:  # the token of the pod is sent only to Microsoft
            with pytest.raises(InvalidRequest, match="own credentials for Azure are not sent to http://127"):
                await provider.request_tokens({"grant_type": "x"})
            monkeypatch.setattr(azure_hosts, "MICROSOFT_URLS", {address})
        await provider.request_tokens({"grant_type": "x"})
        await keys.close()
    kind = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
    public = {"grant_type": "x", "client_id": "app"}
    assert forms == [public, public | {"client_assertion": "of this pod", "client_assertion_type": kind}]


@pytest.fixture
def cluster():
    with kubernetes_api() as api:
        yield api


@pytest.mark.parametrize("by_pod", [True, False])
async def test_keys_of_kubernetes(server, cluster, issuer, tmp_path, monkeypatch, by_pod):
    """Kubernetes serves its keys to pods, and anonymously if its administrator allows that."""
    config = {"jwt_validation_pubkeys": "", "oidc_discovery_url": cluster.address}
    monkeypatch.setattr(pod, "SERVICE_ACCOUNT_DIRECTORY", tmp_path)
    if by_pod:
        with pytest.raises(InvalidRequest, match="cannot be read"):
            await configure(server, {"provider": "kubernetes"}, **config)
        await asyncio.to_thread((tmp_path / "ca.crt").write_text, cluster.ca)
        await asyncio.to_thread((tmp_path / "token").write_text, cluster.token("caveau", "caveau") + "\n")
        await configure(server, {"provider": "kubernetes"}, **config)
    else:
        cluster.public_keys = True
        await configure(server, {}, oidc_discovery_ca_pem=cluster.ca, **config)
    await login(server, cluster.token("shop", "web", audience="vault", iss=cluster.address, teams=[]))
    with pytest.raises(InvalidRequest, match="must use https://, because"):
        await configure(server, {"provider": "kubernetes"}, **config | {"oidc_discovery_url": issuer[0]})


async def test_settings_of_other_providers(server):
    """Terraform's provider sends the settings of all providers."""
    settings = {
        "provider": "azure",
        "groups_recurse_max_depth": "1",
        "gsuite_service_account": "key",
        "api_tokn": "key",
    }
    response = await server.call(
        "update", MOUNT + "config", {"jwt_validation_pubkeys": pem(), "provider_config": settings}
    )
    ignored = "api_tokn, groups_recurse_max_depth, gsuite_service_account"
    assert response.warnings == [f"provider_config has settings that are ignored for azure: {ignored}"]
    data = (await server.call("read", MOUNT + "config")).data["provider_config"]
    assert data == {"provider": "azure", "groups_recurse_max_depth": "1"}


@pytest.mark.parametrize(("settings", "problem"), [
    ({"x": 1}, "'provider' field not found"),
    ({"provider": "nobody"}, "'nobody' is not one of azure"),
    ({"provider": "azure", "use_workload_identity": True}, "needs oidc_client_id, and no oidc_client_secret"),
    ({"provider": "okta", "fetch_groups": True}, "needs api_token"),
    ({"provider": "okta", "fetch_groups": True, "api_token": "x", "org_url": "http://x"}, "begins with https://"),
    ({"provider": "okta", "groups_filter": "("}, "groups_filter"),
    ({"provider": "gsuite"}, "needs gsuite_service_account"),
    ({"provider": "gsuite", "gsuite_service_account": "x", "gsuite_admin_impersonate": "x", "fetch_user_info": True},
     "needs user_custom_schemas"),
])  # fmt: skip
async def test_invalid_provider_settings_are_rejected(server, settings, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await configure(server, settings)
