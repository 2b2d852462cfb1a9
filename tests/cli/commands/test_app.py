"""``caveau app``."""

import json

from .test_user_import import api as api

PROTECT = "-protect=https://sonarr.example.com"


def test_an_application_is_added_changed_and_removed(caveau, api):
    def show(name):
        return json.loads(caveau("app", "show", name, "-format=json").out)

    for name in ("media", "admins"):
        api.write("identity/group", {"name": name})
    for flags, problem in (
        ([PROTECT], "-group or -everyone"),
        (["-everyone"], "-protect or"),
        ([PROTECT, "-group=typo"], 'group "typo" does not exist'),
        ([PROTECT, "-everyone", "-proxy=apache"], "-proxy must be"),
        ([PROTECT, "-group=media", "-public-path=/*"], "public_paths"),
    ):
        result = caveau("app", "add", "sonarr", *flags)
        assert (result.code > 0, problem in result.err) == (True, True), flags
    assert caveau("app", "list").out == "No applications.\n"

    added = caveau(
        "app", "add", "sonarr", PROTECT, "-group=media", "-public-path=/api/*", "-proxy=caddy", "-upstream=a:1"
    )
    assert added.out == api.read("identity/oidc/client/sonarr/proxy?upstream=a:1")["caddy"]
    assert caveau("app", "show", "sonarr", "-proxy=caddy").out == added.out
    assert "already exists" in caveau("app", "add", "sonarr", PROTECT, "-everyone").err
    assert caveau("app", "update", "sonarr", "-group=admins", "-require-mfa", "-login-ttl=1s").code == 2
    api.write("identity/oidc/client/other", {"assignments": "app-sonarr"})
    assert "who may use other" in caveau("app", "update", "sonarr", "-group=admins").err
    assert (show("sonarr")["users"], caveau("app", "remove", "other").code) == ("group media", 0)
    assert caveau("app", "update", "sonarr", "-group=admins", "-require-mfa", "-login-ttl=12h").code == 0
    expected = {"users": "group admins", "public_paths": ["/api/*"], "require_mfa": True, "login_ttl": 43200}
    assert show("sonarr").items() >= expected.items()
    assert caveau("app", "update", "sonarr", "-require-mfa=false", "-public-path=").code == 0
    assert show("sonarr").items() >= (expected | {"public_paths": [], "require_mfa": False}).items()

    added = caveau("app", "add", "wiki", "-redirect-uri=https://wiki.example.com/callback", "-everyone")
    assert api.read("identity/oidc/client/wiki")["client_secret"] in added.out
    assert show("wiki")["issuer"].endswith("/v1/identity/oidc/provider/default")
    assert [line.split() for line in caveau("app", "list").out.splitlines()[2:]] == [
        ["sonarr", "protected", "https://sonarr.example.com", "group", "admins"],
        ["wiki", "oidc", "https://wiki.example.com/callback", "everyone"],
    ]
    assert caveau("app", "remove", "sonarr").code == 0
    assert caveau("list", "identity/oidc/assignment").out.split()[2:] == ["allow_all"]
    for command in ("remove", "update", "show"):
        assert "does not exist" in caveau("app", command, "sonarr").err
