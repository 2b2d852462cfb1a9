"""Each restricting field of an auth method or role denies something in every mode, or is rejected there.

A new field fails this test until it has a ``Restriction``, or is listed as harmless with a reason.
"""

from types import SimpleNamespace

import pytest
from caveau.auth.okta import login as okta_login
from caveau.common.errors import InvalidRequest
from caveau.framework.clients.http_client import HttpClient
from caveau.server.mounts import plugins
from caveau.tests.auth.directory import active_directory
from caveau.tests.auth.test_aws import amazon, moto  # noqa: F401
from caveau.tests.auth.test_azure import microsoft  # noqa: F401
from caveau.tests.auth.test_gcp import cloud  # noqa: F401
from caveau.tests.auth.test_github import github  # noqa: F401
from caveau.tests.auth.test_kubernetes import api as kubernetes_mock  # noqa: F401
from caveau.tests.auth.test_okta import serve_okta
from caveau.tests.server.harness import Server
from caveau.tests.storage.seals.fake_kms import serve_json

from . import certificates, clouds, passwords, roles, tokens, web_tokens
from .model import ABSENT, Subject, Trial, outcome

pytestmark = pytest.mark.slow

SUBJECTS = {
    subject.mount: subject
    for module in (certificates, clouds, passwords, roles, tokens, web_tokens)
    for subject in vars(module).values()
    if isinstance(subject, Subject)
}
_NO_PLUGINS = {"auth/token", "pki", "ssh"}
# One function copies these to the token of every login, so CI tries them only with AppRole and token roles.
_SHARED = tokens.TOKEN_SETTINGS.keys() - {"token_bound_cidrs"}
CASES = [
    pytest.param(
        mount, name, marks=[pytest.mark.long] * (name in _SHARED and mount not in ("auth/token", "auth/approle"))
    )
    for mount, subject in SUBJECTS.items()
    for name in subject.restrictions
]


@pytest.fixture(scope="module")
def shared_peers(ldap, radius, tmp_path_factory):
    peers = SimpleNamespace(ldap=ldap, radius=radius)
    peers.provider = web_tokens.Provider()
    with (
        active_directory(ldap.port) as peers.active_directory,
        serve_okta(tmp_path_factory.mktemp("okta")) as peers.okta,
        serve_json(certificates.ocsp_response) as peers.ocsp,
        serve_json(peers.provider.handle) as address,
        pytest.MonkeyPatch.context() as patch,
    ):
        peers.provider.url = f"http://{address}"
        patch.setattr(okta_login, "HttpClient", lambda: HttpClient(peers.okta.trusted))
        yield peers


@pytest.fixture
def peers(request, shared_peers):
    mocks = {"microsoft": "microsoft", "google": "cloud", "kubernetes": "kubernetes_mock", "github": "github"}
    peers = SimpleNamespace(
        **vars(shared_peers), **{name: request.getfixturevalue(mock) for name, mock in mocks.items()}
    )
    if request.node.callspec.params["mount"] == "auth/aws":  # Its account is slow to set up.
        peers.amazon = request.getfixturevalue("amazon")
        peers.amazon.instance_session = peers.amazon.session(peers.amazon.web, peers.amazon.machine)
    return peers


@pytest.fixture
async def server():
    server = await Server().start()
    yield server
    await server.core.stop()


def test_every_auth_method_is_described():
    described = {plugins.load("auth", mount.removeprefix("auth/")) for mount in SUBJECTS.keys() - _NO_PLUGINS}
    assert {plugins.load("auth", name) for name in plugins.installed("auth")} == described


@pytest.mark.parametrize("mount", SUBJECTS)
async def test_every_field_is_covered_or_harmless(server, mount):
    subject = SUBJECTS[mount]
    async with Trial(server, subject, None) as trial:
        assert sorted(trial.fields()) == sorted([*subject.restrictions, *" ".join(subject.harmless.values()).split()])


@pytest.mark.parametrize("mount", SUBJECTS)
async def test_a_misspelled_restriction_is_rejected(server, mount):
    subject, accepted = SUBJECTS[mount], set()
    # A field that the modes set, or that needs a lax value, denies the request if it is ignored.
    granting = {name for mode in subject.modes.values() for settings in mode.objects.values() for name in settings}
    async with Trial(server, subject, None) as trial:
        routes = [route for route in trial.engine.routes if route.op == "update" and route.auth]
        for name, restriction in subject.restrictions.items():
            if restriction.lax is not ABSENT or name in granting:
                continue
            value = "x" if callable(restriction.strict) else restriction.strict
            route = next(route for route in routes if name in route.params.specs)
            captures = {spec.name: "r" for spec in route.params.specs.values() if spec.required}
            try:
                trial.engine.load(route, captures, {f"{name}x": value})
                accepted.add(name)
            except InvalidRequest as error:
                if "did you mean" not in str(error):
                    raise
    assert not accepted


@pytest.mark.parametrize(("mount", "name"), CASES)
async def test_a_restriction_has_an_effect_in_every_mode(server, peers, mount, name):
    subject, restriction = SUBJECTS[mount], SUBJECTS[mount].restrictions[name]
    outcomes = {}
    for label, mode in subject.modes.items():
        if label not in restriction.exempt:
            # The strict value comes first, so that what an attempt leaves behind cannot pass for its enforcement.
            outcomes[label] = await outcome(server, subject, peers, mode, name, restriction.strict)
            without = await outcome(server, subject, peers, mode, name, restriction.lax)
            assert without == "allowed", f"{label}: the request fails even without the restriction: {without}"
    ignoring = [label for label, result in outcomes.items() if result == "allowed"]
    assert not ignoring, f"{name} has no effect in these modes: {ignoring}"
    # If every mode rejected the value, a mistake in it would pass for enforcement.
    assert any(result.startswith("denied") for result in outcomes.values()), outcomes
