"""Fuzzes everything that a caller can reach without a token, on a real server, with limits for each input.

Each seed is sent unchanged, with each bomb in each of its layers, and with seeded random mutations. The ``long`` tests
try CAVEAU_FUZZ_MUTATIONS (default 500) for each seed, chosen by CAVEAU_FUZZ_SEED.
"""

import os
import re
import ssl
from functools import partial
from random import Random

import pytest
from caveau.server.mounts import plugins

from ..server.harness import Server
from .connection_seeds import connection_seeds
from .fuzzed_server import fuzzed_server
from .mutations import Encoded, as_bytes, mutated, nodes, render, replaced
from .seed_parts import certificate, http_request, pem
from .seeds import SEEDS

pytestmark = pytest.mark.timing

effort = pytest.mark.parametrize("mutations", [
    pytest.param(3, id="quick"),
    pytest.param(int(os.environ.get("CAVEAU_FUZZ_MUTATIONS", "500")), id="long", marks=pytest.mark.long),
])  # fmt: skip

ENGINES = plugins.installed("secret").keys() - {"cubbyhole"}
AUTH_METHODS = tuple(plugins.installed("auth"))
SIMILAR = r".*(invitation/accept .+|cel/login|azure/login|gcp/login|POST sys/rekey/init|GET pki/ocsp/.*)"
"""The seeds that only the ``long`` tests use, because other seeds reach most of their parsers."""
EXEMPT = {
    r"auth/(ldap|okta|radius)/.*": "They parse nothing, and pass a name and a password to an external service.",
    r"sys/storage/raft/join": "It connects to the address that it is given, and works only on an uninitialized node.",
    r"sys/init": "It works once, and parses PGP keys as sys/rekey/init does.",
    r"sys/rekey(-recovery-key)?/verify": "It parses a share as sys/rekey/update does, and only after a valid quorum.",
    r"sys/internal/specs/openapi": "Its parameters are a flag and a name.",
    r"pki/acme/(orders|(order|authorization|challenge)/.*|\{resource:path\})": (
        "They read only IDs, from a JWS that is verified as for new-order."
    ),
    r"identity/oidc/gate/\{name\}": "It is not served below /v1/. Its own tests send malformed headers to /gate/.",
    r"pki/acme/new-nonce": "It reads only the names of the directory.",
    r"(pki|ssh)/issuer/\{issuer_ref\}/.*|pki/cert/\{serial:segment\}/raw.*|identity/oidc/.*/\.well-known/.*": (
        "They only look up a name."
    ),
}
"""The unauthenticated routes that have parameters but no seed, with the reason."""


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with fuzzed_server(tmp_path_factory.mktemp("fuzz")) as running:
        yield running


def variants(name, build, mutations, *, keep=()):
    """Yield a description and the bytes of each input. The nodes at the paths in ``keep`` are not replaced."""
    layout = [(path, node) for path, node in nodes(build()) if path not in keep]
    yield "the seed", as_bytes(render(build()))
    for path, node in layout:
        for number, bomb in enumerate(node.bombs if isinstance(node, Encoded) else ()):
            yield f"bomb {number} at {path}", as_bytes(render(replaced(build(), path, bomb)))
    weights = [8 if getattr(node, "mutate", None) else 1 for _, node in layout]
    for number in range(mutations):
        random, tree = Random(f"{os.environ.get('CAVEAU_FUZZ_SEED', '')}{name}{number}"), build()
        ((path, _),) = random.choices(layout, weights)
        value = mutated(dict(nodes(tree))[path], random)
        yield f"mutation {number} at {path}: {value!r:.100}", as_bytes(render(replaced(tree, path, value)))


def fuzz(inputs, send, folder):
    """Fail if an input exceeds a limit or causes a server error. Such inputs are saved in ``folder``."""
    failures = []
    for description, data in inputs:
        response, problems = send(data)
        if re.match(rb"HTTP/1.1 500", response):
            problems.append(f"a server error: {response[-200:]}")
        if problems:
            (file := folder / f"input-{len(failures)}").write_bytes(data)
            failures.append(f"{description} ({file}) caused {' and '.join(problems)}")
    assert not failures, "\n".join(failures)


@pytest.mark.slow
@effort
@pytest.mark.parametrize(
    "route", [pytest.param(route, marks=[pytest.mark.long] * bool(re.fullmatch(SIMILAR, route))) for route in SEEDS]
)
def test_no_request_exceeds_the_limits(server, route, mutations, tmp_path):
    def build():
        return http_request(route, SEEDS[route](server))

    try:
        seed = SEEDS[route](server)
        response, _ = server.send(render(http_request(route, seed)))  # no limits, because this imports libraries
        assert response.startswith(b"HTTP/1.1 %d" % seed.status), response
        assert seed.text.encode() in response
        fuzz(variants(route, build, mutations, keep=[(), (None,)]), server.send, tmp_path)
    finally:
        if route == "POST sys/unseal":
            server.unseal()


@pytest.mark.slow
@effort
@pytest.mark.parametrize("name", connection_seeds())
def test_no_connection_exceeds_the_limits(server, name, mutations, tmp_path):
    port, tree, expected = connection_seeds()[name]
    assert server.send(render(tree), port, first_bytes=True)[0].startswith(expected)
    fuzz(variants(name, lambda: tree, mutations), partial(server.send, port=port, complete=False), tmp_path)


@pytest.mark.slow
@effort
def test_no_client_certificate_exceeds_the_limits(server, mutations, tmp_path):
    """OpenSSL accepts certificates in a handshake that the parser of the auth method rejects."""
    login = b"POST /v1/auth/cert/login HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"

    def send(data):
        context = ssl.create_default_context(cafile=server.authority.pem)
        (tmp_path / "client.crt").write_bytes(render(pem(data)))
        try:
            context.load_cert_chain(tmp_path / "client.crt", server.home / "server.key")
        except ssl.SSLError:  # the server's OpenSSL would not load it either
            return b"", []
        return server.send(login, "tls", wrap=partial(context.wrap_socket, server_hostname="localhost"))

    assert send(render(certificate(server)))[0].startswith(b"HTTP/1.1 200")
    fuzz(variants("client certificate", partial(certificate, server), 4 * mutations), send, tmp_path)


@pytest.fixture
async def router():
    core = await Server().start(tuple(ENGINES))
    for kind in AUTH_METHODS:
        await core.call("update", f"sys/auth/{kind}", {"type": kind})
    yield core.tenant.router
    await core.core.stop()


async def test_every_unauthenticated_route_has_a_seed_or_a_reason(router):
    covered = set()
    for name in SEEDS:
        method, path = name.split()[:2]
        mount, rest = router.match(re.sub(r"\{\w+\}", "x", path))
        op = {"GET": "list" if path == "pki/issuers" else "read", "POST": "update", "DELETE": "delete"}[method]
        covered.add((type(mount.engine), mount.engine.match(op, rest + "/" * (op == "list"))[0].handler))
    paths = {}  # by handler, which may have several
    for mount in router:
        for route in mount.engine.routes:
            if not route.auth and route.params.specs and (type(mount.engine), route.handler) not in covered:
                paths.setdefault((type(mount.engine), route.handler), []).append(mount.point + route.template)
    exempting = {
        min(names, key=len): {pattern for pattern in EXEMPT for name in names if re.fullmatch(pattern, name)}
        for names in paths.values()
    }
    assert [path for path, patterns in exempting.items() if not patterns] == []
    assert set().union(*exempting.values()) == EXEMPT.keys()
