"""Redirect URIs, compared with the URL parser that browsers use (WHATWG), as Node implements it."""

import json
import random
import subprocess

import pytest
from caveau.auth.jwt.oidc import _is_allowed_redirect
from caveau.common.formats.redirect_uris import is_allowed_redirect
from caveau.tests.support.tools import require

REGISTERED = ("http://[::1]/cb", "http://localhost:8250/cb?x=1", "https://127.0.0.1", "https://straße.example/cb")
FRAGMENTS = [*"\\/@:#?[].%\t\n\r\0 09\u0663\u017f\uff0f", "other.example", "[::1]", "localhost", ":4000", "%2e", "//"]
PRINT_WITHOUT_PORTS = """
const withoutPort = (text) => {
  try {
    const url = new URL(text);
    url.port = "";
    return url.href;
  } catch {
    return null;
  }
};
console.log(JSON.stringify(JSON.parse(require("fs").readFileSync(0, "utf8")).map(withoutPort)));
"""


@pytest.mark.peer
@pytest.mark.parametrize("is_allowed", [is_allowed_redirect, _is_allowed_redirect], ids=["provider", "auth method"])
def test_a_browser_reads_every_accepted_uri_as_the_registered_one(is_allowed):
    require("node")
    generator = random.Random(8252)
    uris = {*REGISTERED, "http://other.example\\[::1]/cb", "http://[::1].other.example/cb", "https://STRAẞE.example/cb"}
    for _ in range(20_000):
        uri = generator.choice(REGISTERED)
        at = generator.randrange(len(uri) + 1)
        inserted = "".join(generator.choices(FRAGMENTS, k=generator.randrange(4)))
        uris.add(uri[:at] + inserted + uri[at + generator.randrange(3) :])
    accepted = [uri for uri in sorted(uris) if is_allowed(uri, REGISTERED)]
    assert len(accepted) > 20  # mostly other ports
    node = subprocess.run(
        ["node", "-e", PRINT_WITHOUT_PORTS], input=json.dumps([*REGISTERED, *accepted]).encode(),
        stdout=subprocess.PIPE, check=True,
    )  # fmt: skip
    readings = json.loads(node.stdout)
    registered, readings = readings[: len(REGISTERED)], readings[len(REGISTERED) :]
    assert [uri for uri, reading in zip(accepted, readings, strict=True) if reading not in registered] == []


def test_the_scheme_and_host_of_a_loopback_uri_ignore_letter_case():
    assert is_allowed_redirect("HTTP://LocalHost:1/cb?x=1", REGISTERED)
    assert not is_allowed_redirect("http://localhost:1/CB?x=1", REGISTERED)


def test_the_auth_method_ignores_letter_case_only_in_the_scheme_and_host():
    registered = ("com.example.app:/cb", "https://app.example?next=a", "https://bücher.example/")
    for uri in ("COM.example.app:/cb", "https://Bücher.example/", "HTTPS://App.example?next=a"):
        assert _is_allowed_redirect(uri, registered)
    for uri in ("com.example.app:/CB", "com.example.app:/cb://", "https://app.example?next=A"):
        assert not _is_allowed_redirect(uri, registered)
