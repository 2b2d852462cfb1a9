"""The redirects that the CLI follows with its token."""

import subprocess

from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.support.peers import CAVEAU, clean_environment


def run(home, address, token, *arguments):
    environment = clean_environment(home) | {"VAULT_ADDR": address, "VAULT_TOKEN": token}
    return subprocess.run([*CAVEAU, *arguments], env=environment, capture_output=True, text=True, check=False)


def follows(home, location):
    with serving(StubResponse(307, None, {"Location": location}), StubResponse(200, {"data": {"a": "b"}})) as proxy:
        run(home, proxy.address, "root", "read", "secret/a")
    return len(proxy.requests) == 2


def test_the_token_is_not_sent_to_a_login_page_on_the_same_host(tmp_path):
    assert not follows(tmp_path, "/login")


def test_a_proxy_redirects_to_another_api_path(tmp_path):
    assert follows(tmp_path, "/v1/moved/a")
