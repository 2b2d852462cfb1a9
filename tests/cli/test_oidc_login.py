"""``login -method=oidc`` where the browser does not return to the command."""

import pytest
from caveau.cli.http.client import Client, ClientError
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.cli.oidc_login import log_in


class Stub(Client):
    """A fake server with a role in direct callback mode, whose user has already logged in."""

    def write(self, path, data=None, **_):
        if path.endswith("/poll"):
            return {"auth": {"client_token": "t"}}
        self.uri = data["redirect_uri"]
        return {"data": {"auth_url": "https://provider.example", "state": "s", "poll_interval": "0"}}


@pytest.mark.parametrize(("config", "uri"), [
    ({}, "https://vault.example/v1/team/auth/sso/oidc/callback"),
    ({"callbackhost": "front.example", "callbackport": "8443"},
     "https://front.example:8443/v1/team/auth/sso/oidc/callback"),
])  # fmt: skip
def test_the_browser_returns_to_the_server(config, uri):
    client = Stub(Settings(parse_address("https://vault.example"), namespace="team/"))
    response = log_in(client, "sso", {"callbackmode": "direct", "skip_browser": "true", **config})
    assert (response["auth"]["client_token"], client.uri) == ("t", uri)


@pytest.mark.parametrize("config", [{"port": "x"}, {"port": "70000"}, {"callbackmode": "x"}])
def test_invalid_settings_are_reported(config):
    with pytest.raises(ClientError, match=next(iter(config))):
        log_in(Stub(Settings(parse_address("https://vault.example"))), "sso", config)
