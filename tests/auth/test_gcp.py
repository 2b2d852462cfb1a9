"""Google Cloud: logins of service accounts and instances, which are looked up."""

import json
import time

import jwt
import pytest
from caveau.cli.commands import login as command
from caveau.clouds import server_credentials
from caveau.clouds.gcp import keys as google_keys
from caveau.common.errors import InvalidRequest
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.server.harness import Server
from caveau.tests.support.rsa_keys import RSA

from .google import SERVER, WEB, google
from .loopback import only_loopback

MOUNT = "auth/gcp/"


@pytest.fixture
def cloud():
    with only_loopback(GOOGLE_APPLICATION_CREDENTIALS=""), google() as mock:
        yield mock


@pytest.fixture
async def server(cloud):
    server = await Server().start()
    server.clock.advance(time.time() - server.clock.time())
    await server.call("update", "sys/auth/gcp", {"type": "gcp"})
    endpoints = dict.fromkeys(("api", "iam", "crm", "compute"), cloud.address)
    await server.call("update", MOUNT + "config", {"credentials": cloud.credentials(), "custom_endpoint": endpoints})
    yield server
    await server.seal()


async def write_role(server, **settings):
    await server.call("update", MOUNT + "role/r", {"policies": "p", **settings})


async def login(server, token):
    return (await server.call("update", MOUNT + "login", {"role": "R", "jwt": token}, token="")).auth


async def test_repeated_logins_of_a_service_account_map_to_the_same_entity(server, cloud):
    await write_role(server, type="iam", bound_service_accounts=WEB)
    auth = await login(server, cloud.signed())
    assert auth["policies"] == ("default", "p")
    assert auth["metadata"] == {
        "project_id": "shop", "role": "r", "service_account_email": WEB,
        "service_account_id": cloud.accounts[WEB]["uniqueId"],
    }  # fmt: skip
    assert (await login(server, cloud.identity()))["entity_id"] == auth["entity_id"]
    await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    await server.call("update", MOUNT + "role/r/service-accounts", {"add": SERVER, "remove": WEB})
    with pytest.raises(InvalidRequest, match="is not authorized for role"):
        await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    await write_role(server, bound_service_accounts=WEB, allow_gce_inference=False)
    with pytest.raises(InvalidRequest, match="does not allow GCE inference"):
        await login(server, cloud.identity())


@pytest.mark.parametrize(("claims", "problem"), [
    ({"aud": "vault/other"}, "the JWT claim 'aud' must end in \"vault/r\""),
    ({"aud": ["vault/r", "vault/other"]}, "must end in"),
    ({"exp": 1_700_000_000}, "JWT is expired"),
    ({"exp": 4_000_000_000}, "JWT must expire in 60 minutes"),
    ({"exp": lambda: time.time() + 3000}, "expire within 900 seconds"),  # evaluated at run time, not at collection
    ({"sub": "../../x"}, "expected JWT to have 'sub' claim"),
    ({"sub": SERVER}, "the keys of the issuer cannot be fetched"),
    ({"key": RSA}, "no known key successfully validated the token signature"),
    ({"iss": "https://accounts.google.com"}, "no known key successfully validated the token signature"),
])  # fmt: skip
async def test_invalid_tokens_are_rejected(server, cloud, claims, problem):
    await write_role(server, type="iam", bound_service_accounts="*")
    with pytest.raises(InvalidRequest, match=problem):
        await login(
            server, cloud.signed(**{name: value() if callable(value) else value for name, value in claims.items()})
        )


async def test_a_throttled_login_is_retried(server, cloud):
    await write_role(server, type="gce", bound_projects="shop")
    cloud.busy += [(429, "RESOURCE_EXHAUSTED"), (403, "rateLimitExceeded")]
    await login(server, cloud.identity())
    assert not cloud.busy


async def test_the_server_calls_google_with_its_attached_service_account(server, cloud, monkeypatch):
    monkeypatch.setenv("GCE_METADATA_HOST", cloud.address.removeprefix("http://"))
    monkeypatch.setattr(server_credentials, "_URL_CHECKS", {"Google Cloud": lambda url: url == cloud.address})
    await server.call("update", MOUNT + "config", {"credentials": ""})
    await write_role(server, type="iam", bound_service_accounts=WEB)
    await login(server, cloud.signed())


async def test_a_token_of_a_client_whose_clock_is_ahead(server, cloud):
    """Clients set the expiry of their JWTs to exactly the maximum that a role allows."""
    await write_role(server, type="iam", bound_service_accounts=WEB)
    assert await login(server, cloud.signed(exp=int(server.clock.time()) + 900 + 50))


async def test_an_instance_logs_in(server, cloud):
    await write_role(server, type="gce", bound_projects="shop", add_group_aliases=True)
    await server.call("update", MOUNT + "config", {"gce_alias": "instance_id"})
    auth = await login(server, cloud.identity())
    assert auth["metadata"] == {
        "instance_creation_timestamp": "1700000000", "instance_id": "42", "instance_name": "web-1",
        "project_id": "shop", "project_number": "7", "role": "r", "service_account_email": WEB,
        "service_account_id": cloud.accounts[WEB]["uniqueId"], "zone": "europe-west1-b",
    }  # fmt: skip
    entity = (await server.call("read", f"identity/entity/id/{auth['entity_id']}")).data
    assert entity["aliases"][0]["name"] == "42"
    await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    cloud.instances["web-1"]["status"] = "TERMINATED"
    try:
        with pytest.raises(InvalidRequest, match="the instance is not running"):
            await server.call("update", "auth/token/renew-self", token=auth["client_token"])
    finally:
        cloud.instances["web-1"]["status"] = "RUNNING"
    with pytest.raises(InvalidRequest, match="expected JWT to have claims with GCE metadata"):
        await login(server, cloud.signed())


@pytest.mark.parametrize(("settings", "instance", "problem"), [
    ({"bound_labels": "env:prod"}, {}, ""),
    ({"bound_labels": "env:test"}, {}, 'instance missing bound label "env:test"'),
    ({"bound_zones": "europe-west1-b"}, {}, ""),
    ({"bound_zones": "europe-west1-c"}, {}, "instance not in bound zones"),
    ({"bound_regions": "europe-west1"}, {}, ""),
    ({"bound_regions": "europe-west2"}, {}, "instance not in bound regions"),
    ({"bound_regions": "europe-west1", "bound_instance_groups": "other,web"}, {}, ""),
    ({"bound_zones": "europe-west1-b", "bound_instance_groups": "web"}, {}, "not part of the bound instance groups"),
    ({"bound_projects": "other"}, {}, "is not in the bound projects"),
    ({"bound_service_accounts": SERVER}, {}, "is not authorized for role"),
    ({"bound_projects": "shop"}, {"instance_id": "41"}, "replaced by another one of the same name"),
    ({"bound_projects": "shop"}, {"instance_name": "gone"}, "Google returned 404: NOT_FOUND"),
])  # fmt: skip
async def test_which_instances_a_role_allows(server, cloud, settings, instance, problem):
    await write_role(server, type="gce", **settings)
    if problem:
        with pytest.raises(InvalidRequest, match=problem):
            await login(server, cloud.identity(**instance))
    else:
        await login(server, cloud.identity(**instance))


async def test_the_configuration(server, cloud):
    data = (await server.call("read", MOUNT + "config")).data
    assert (data["client_email"], data["private_key_id"]) == (SERVER, "first")
    assert not {"credentials", "private_key"} & data.keys()
    for wrong, problem in (
        ({"credentials": "{}"}, "must be the JSON key of a service account"),
        ({"custom_endpoint": {"sts": "https://x"}}, "custom_endpoint supports only api, iam, crm, compute"),
        ({"iam_alias": "x"}, "invalid iam_alias"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", MOUNT + "config", wrong)


async def test_endpoints_are_shown_as_written_and_changed_one_by_one(server, cloud):
    """Terraform depends on this: it writes only the endpoints that have changed."""
    for changed, expected in (
        ({"api": "", "iam": "", "compute": ""}, {"crm": cloud.address}),
        ({"iam": "iam.googleapis.com/"}, {"crm": cloud.address, "iam": "iam.googleapis.com/"}),
        (dict.fromkeys(("crm", "iam"), ""), None),
    ):
        await server.call("update", MOUNT + "config", {"custom_endpoint": changed})
        assert (await server.call("read", MOUNT + "config")).data.get("custom_endpoint") == expected
    moved = await server.call("update", MOUNT + "config", {"custom_endpoint": {"api": "elsewhere.example"}})
    assert moved.warnings == ["custom_endpoint has changed: requests there now use the stored credentials"]
    with pytest.raises(InvalidRequest, match="is not a URL"):
        await server.call("update", MOUNT + "config", {"custom_endpoint": {"api": "https://"}})


async def test_a_role_without_labels_shows_none(server):
    """As in Vault. Terraform's provider crashes if it gets an empty map of labels."""
    await write_role(server, type="gce", bound_projects="shop")
    assert "bound_labels" not in (await server.call("read", MOUNT + "role/r")).data


async def test_labels_are_edited(server):
    await write_role(server, type="gce", bound_labels="env:prod,tier:web")
    await server.call("update", MOUNT + "role/r/labels", {"add": "env:test", "remove": "tier"})
    data = (await server.call("read", MOUNT + "role/r")).data
    assert data["bound_labels"] == {"env": "test"}
    # in the format that a read returns
    await server.call("update", MOUNT + "role/r", {"bound_labels": data["bound_labels"]})
    assert (await server.call("read", MOUNT + "role/r")).data["bound_labels"] == {"env": "test"}
    assert (await server.call("list", MOUNT + "roles")).data == {"keys": ["r"]}


@pytest.mark.parametrize(("settings", "problem"), [
    ({}, "role type cannot be empty"),
    ({"type": "x"}, "role type 'x' is invalid"),
    ({"type": "iam"}, "at least one service account"),
    ({"type": "iam", "bound_service_accounts": "*", "bound_zones": "z"}, "invalid args found for role of type iam"),
    ({"type": "gce"}, "at least one bound parameter"),
    ({"type": "gce", "bound_projects": "x", "bound_instance_groups": "g"}, "needs bound_zones or bound_regions"),
    ({"type": "gce", "bound_labels": "env"}, "invalid label 'env'"),
])  # fmt: skip
async def test_invalid_roles_are_rejected(server, settings, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await server.call("update", MOUNT + "role/new", settings)


@pytest.fixture
def keys(server, cloud, monkeypatch):
    """The keys of the server's own service account, initially only the configured one."""
    monkeypatch.setattr(cloud, "now", server.clock.time)
    cloud.keys[SERVER] = {"first": server.clock.time()}
    server.tenant.namespaces.reaper.task.cancel()  # tests run the reaper explicitly
    return cloud.keys[SERVER]


async def test_logins_go_on_until_google_accepts_a_new_key(server, cloud, keys):
    await write_role(server, type="iam", bound_service_accounts=WEB)
    cloud.delay = 1000
    new = (await server.call("update", MOUNT + "config/rotate-root")).data["private_key_id"]
    for left in ({"first", new}, {new}):
        server.clock.advance(61)
        await server.reap()
        assert keys.keys() == left
        server.clock.advance(3600)  # the access token has expired
        await login(server, cloud.signed(exp=int(server.clock.time()) + 600))
        cloud.accept()
    assert (await server.call("read", MOUNT + "config")).data["private_key_id"] == new


async def test_the_key_is_replaced_on_schedule(server, cloud, keys):
    await server.call("update", MOUNT + "config", {"rotation_period": "24h"})
    for _ in range(2):
        (old,) = keys
        for seconds, count in ((86_000, 1), (401, 2), (61, 1)):
            server.clock.advance(seconds)
            await server.reap()
            assert len(keys) == count
        assert old not in keys
    await server.call("update", MOUNT + "config", {"disable_automated_rotation": True})
    (last,) = keys
    server.clock.advance(10 * 86_400)
    await server.reap()
    assert [*keys] == [last]
    with pytest.raises(InvalidRequest, match="automatic rotation requires a service account key"):
        await server.call("update", MOUNT + "config", {"credentials": ""})


async def test_the_old_key_of_a_rotation_by_an_earlier_version_is_deleted(server, cloud, keys):
    """Earlier versions stored the new key immediately."""
    await server.call("update", MOUNT + "config", {"credentials": cloud.add_key(SERVER, "second")})
    mount = server.tenant.router.get(MOUNT)
    retired = json.dumps({"email": SERVER, "old": "first", "new": "second"}).encode()

    async def end(txn):
        view = PrefixView(txn, mount.prefix)
        view.put("retired", retired)
        await mount.engine.due(view, "retired")

    await server.tenant.store.run(end)
    assert keys.keys() == {"second"}


async def test_only_the_key_of_an_interrupted_rotation_is_deleted(server, cloud, keys, monkeypatch):
    keys["colleague"] = time.time()

    def fail(text):
        assert len(keys) == 3
        raise InvalidRequest("interrupted")

    monkeypatch.setattr(google_keys, "b64decode", fail)
    with pytest.raises(InvalidRequest, match="interrupted"):
        await server.call("update", MOUNT + "config/rotate-root")
    await server.wait_for_intents()
    assert keys.keys() == {"first", "colleague"}


def test_the_command_line_signs_too(cloud):
    key = cloud.credentials()
    params = command._gcp_login_body({"role": "r", "credentials": key})
    claims = jwt.decode(params["jwt"], cloud.web.public_key(), ["RS256"], audience="vault/r")
    assert (params["role"], claims["sub"]) == ("r", SERVER)
    with pytest.raises(command.LoginError, match="must be the JSON key"):
        command._gcp_login_body({"role": "r"})


@pytest.fixture
def environment(cloud, monkeypatch, tmp_path):
    (tmp_path / "key.json").write_text(cloud.credentials())
    monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", str(tmp_path / "key.json"))


async def test_the_key_of_the_server_is_only_for_google(environment, server, cloud):
    await write_role(server, type="iam", bound_service_accounts=WEB)
    await server.call("update", MOUNT + "config", {"credentials": ""})
    with pytest.raises(InvalidRequest, match="own credentials for Google Cloud are not sent to http://127"):
        await login(server, cloud.signed())


async def test_a_token_in_the_standard_format_may_be_from_an_instance(server, cloud):
    body = {"role": "r", "jwt": cloud.signed(cloud.google_key, iss="https://accounts.google.com")}
    await write_role(server, type="iam", bound_service_accounts=WEB)
    assert not (await server.call("update", MOUNT + "login", body, token="")).warnings
    await write_role(server, allow_gce_inference=False)
    assert "deny_identity_tokens" in (await server.call("update", MOUNT + "login", body, token="")).warnings[0]
    await write_role(server, deny_identity_tokens=True)
    with pytest.raises(InvalidRequest, match="denies identity tokens"):
        await login(server, body["jwt"])
    await login(server, cloud.signed())


async def test_a_deleted_key_is_rejected_immediately(server, cloud, monkeypatch):
    await write_role(server, type="iam", bound_service_accounts=WEB)
    await login(server, cloud.signed())
    monkeypatch.setattr(cloud, "signing_key_id", "2")
    with pytest.raises(InvalidRequest, match="no known key"):
        await login(server, cloud.signed())
