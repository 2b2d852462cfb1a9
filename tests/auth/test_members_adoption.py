"""Migration of the auth methods that rely on an external user directory: ldap, radius, okta and github."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.support.adopting import adopt_mount

from .adopted import renew
from .directory import GROUPS, PEOPLE, READER, READER_PASSWORD
from .radius_server import SECRET
from .test_github import github  # noqa: F401

HOUR = 3600 * 10**9
LDAP = {"userdn": PEOPLE, "userattr": "uid", "groupdn": GROUPS, "groupattr": "cn", "binddn": READER,
        "bindpass": READER_PASSWORD, "CaseSensitiveNames": False, "ClientTLSCert": "", "tls_min_version": "tls12",
        "dereference_aliases": "", "request_timeout": 9, "token_ttl": HOUR}  # fmt: skip
MEMBERS = {"user/ann": {"Groups": ["night"], "Policies": ["p"]}, "group/dev": {"Policies": ["dev"]},
           "group/night": {"Policies": ["night"]}}  # fmt: skip
PASSWORD = "correct-horse"


async def login(server, path, **data):
    return (await server.call("update", f"auth/{path}", data, token="")).auth


async def test_ldap(server, ldap):
    report = await adopt_mount(server, "ldap", {"config": LDAP | {"url": ldap.url}, **MEMBERS}, table="auth")
    assert not report.warnings
    auth = await login(server, "ldap/login/Ann", password=PASSWORD)
    assert (auth["policies"], auth["lease_duration"]) == (("default", "dev", "night", "p"), 3600)
    policies = ["default", "dev", "night", "p"]
    assert (await renew(server, "ldap", {"password": PASSWORD}, {"username": "ann"}, policies)).ttl == 3600
    with pytest.raises(InvalidRequest, match="failed to bind"):
        await renew(server, "ldap", {"password": "before"}, {"username": "ann"}, policies)


async def test_settings_of_ldap_from_other_versions(server):
    older = {name: value for name, value in LDAP.items() if name != "CaseSensitiveNames"} | {"url": "ldap://127.0.0.1"}
    newer = {"rotation_period": HOUR, "groupfilter": "", "password_policy": "strong", "x": 1}
    groups = {"group/Dev": {"Policies": ["dev"]}, "group/dev": {"Policies": None}}
    report = await adopt_mount(server, "ldap", {"config": older | newer, **groups}, table="auth")
    assert [item.reason for item in report.warnings] == ["it has settings that this server does not support: x"]
    data = (await server.call("read", "auth/ldap/config")).data
    assert (data["case_sensitive_names"], data["groupfilter"], data["rotation_period"]) == (True, "", 3600)
    assert data["password_policy"] == "strong"
    assert (await server.call("list", "auth/ldap/groups")).data["keys"] == ["Dev", "dev"]
    config = await server.tenant.router.get("auth/ldap/").engine.system.transact(
        server.tenant.router.get("auth/ldap/").engine.config
    )
    assert config.due == pytest.approx(server.clock.time() + 3600)


async def test_radius(server, radius):
    config = {"host": "127.0.0.1", "port": radius, "secret": SECRET, "unregistered_user_policies": ["visitor"],
              "dial_timeout": 10, "read_timeout": 10, "nas_port": 10, "nas_identifier": ""}  # fmt: skip
    entries = {"config": config, "user/ann": {"Policies": ["ops"]}}
    report = await adopt_mount(server, "radius", entries, table="auth")
    assert [item.reason[:41] for item in report.warnings] == ["responses without a Message-Authenticator"]
    assert (await login(server, "radius/login/ann", password=PASSWORD))["policies"] == ("default", "ops")
    assert (await login(server, "radius/login/old", password="x"))["policies"] == ("default", "visitor")
    await renew(server, "radius", {"password": PASSWORD}, {"username": "ann"}, ["default", "ops"])


async def test_okta(server):
    config = {"organization": "acme", "token": "t", "base_url": "", "is_production": False, "ttl": HOUR}
    users = {"user/Ann": {"Groups": ["Staff"], "Policies": ["p"]}, "user/ann": {"Groups": None, "Policies": ["q"]}}
    report = await adopt_mount(server, "okta", {"config": config, **users}, table="auth")
    assert [item.path for item in report.warnings] == ["auth/okta/users/ann"]
    data = (await server.call("read", "auth/okta/config")).data
    assert (data["org_name"], data["base_url"], data["token_ttl"]) == ("acme", "oktapreview.com", 3600)
    assert (await server.call("list", "auth/okta/users")).data["keys"] == ["Ann"]
    assert (await server.call("read", "auth/okta/users/ann")).data == {"policies": ["p"], "groups": ["Staff"]}


@pytest.mark.parametrize("id", [7, 0])
async def test_github(server, github, id):  # noqa: F811
    config = {"organization": "house", "organization_id": id, "base_url": f"{github.address}/", "ttl": HOUR}
    maps = {"teams/core-team": {"key": "Core-Team", "value": "core, app"}, "users/ann": {"key": "Ann", "value": "own"},
            "users/bob": {"key": "Bob"}, "teams/default": {"key": "default", "value": ""}}  # fmt: skip
    entries = {"config": config, **{f"struct/map/{name}": value for name, value in maps.items()}}
    report = await adopt_mount(server, "github", entries, table="auth")
    assert not report.warnings
    assert (await server.call("read", "auth/github/map/users/bob")).data == {"key": "bob"}
    assert (await server.call("read", "auth/github/map/teams/default")).data == {"key": "default", "value": ""}
    auth = await login(server, "github/login", token="ghp_ann")
    assert (auth["policies"], auth["lease_duration"]) == (("app", "core", "default", "own"), 3600)
    await renew(server, "github", {"token": "ghp_ann"}, {"username": "Ann"}, ["app", "core", "default", "own"])
