"""How the transit seal connects to its server and renews its token, against a server with scripted responses."""

import asyncio
import contextlib
import json
import ssl
from types import SimpleNamespace

import pytest
from aiohttp import web
from caveau.common.errors import InvalidRequest, StoreError
from caveau.storage.seals import transit
from caveau.storage.seals.transit import TransitSeal
from caveau.storage.seals.vault_client import VaultClient
from caveau.tests.server.conftest import CertificateAuthority

from .conformance import ROOT_KEY
from .fake_kms import ErrorResponse, serve_json

CONFIG = {"token": "t", "key_name": "unseal", "mount_path": "transit", "disable_renewal": "true"}


def echo(request, body):
    """A transit engine that does not encrypt."""
    fields = json.loads(body)
    if "plaintext" in fields:
        return {"data": {"ciphertext": f"vault:v1:{fields['plaintext']}"}}
    return {"data": {"plaintext": fields["ciphertext"].removeprefix("vault:v1:")}}


def redirect(location):
    def handle(request, body):
        raise ErrorResponse(307, {}, {"Location": location.replace("PATH", request.path)})

    return handle


@pytest.fixture
def serve():
    """Return a function that starts a server, and returns its URL."""
    with contextlib.ExitStack() as stack:
        yield (
            lambda handle, context=None: (
                f"{'https' if context else 'http'}://{stack.enter_context(serve_json(handle, context))}"
            )
        )


@pytest.fixture
def tls(tmp_path):
    """A CA, a client certificate, and the context of a server that requires such a certificate."""
    authority = CertificateAuthority(tmp_path)
    server, client = authority.issue("server"), authority.issue("client")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.pem)
    context.load_cert_chain(server.cert, server.key)
    context.verify_mode = ssl.CERT_REQUIRED
    settings = {"tls_ca_cert": authority.pem, "tls_client_cert": client.cert, "tls_client_key": client.key}
    return SimpleNamespace(context=context, settings=settings)


def round_trip(address, **settings):
    seal = TransitSeal.from_config(CONFIG | {"address": address} | settings)

    async def run():
        try:
            return await seal.unwrap(await seal.wrap(ROOT_KEY))
        finally:
            await seal.close()

    return asyncio.run(run())


def test_the_seal_presents_its_client_certificate(serve, tls):
    assert round_trip(serve(echo, tls.context), **tls.settings) == ROOT_KEY


def test_a_server_with_an_untrusted_certificate_is_rejected_unless_verification_is_off(serve, tls):
    tls.context.verify_mode = ssl.CERT_NONE
    address = serve(echo, tls.context)
    with pytest.raises(StoreError, match=r"cannot be reached: .*certificate verify failed"):
        round_trip(address)
    assert round_trip(address, tls_skip_verify="true") == ROOT_KEY


def test_a_redirect_to_the_active_node_keeps_the_token_and_the_namespace(serve):
    seen = set()

    def active(request, body):
        seen.add((request.headers["X-Vault-Token"], request.headers["X-Vault-Namespace"]))
        return echo(request, body)

    assert round_trip(serve(redirect(f"{serve(active)}PATH")), namespace="team") == ROOT_KEY
    assert seen == {("t", "team")}


def test_a_redirect_cannot_turn_off_tls(serve, tls):
    with pytest.raises(StoreError, match="redirected to an address without TLS"):
        round_trip(serve(redirect(f"{serve(echo)}PATH"), tls.context), **tls.settings)


@pytest.mark.parametrize(("handle", "problem"), [
    (redirect("http://[broken"), "cannot be reached: Invalid IPv6 URL"),
    (lambda *_: b"<html>Welcome</html>", "is not from a Vault server"),
    (lambda *_: {"data": {}}, "the transit response is missing ciphertext"),
    (lambda *_: {"data": {"ciphertext": "vault:v1:x", "plaintext": "eA=="}}, "failed to decrypt its own ciphertext"),
])  # fmt: skip
def test_an_unusable_response_is_reported(serve, handle, problem):
    with pytest.raises(StoreError, match=problem):
        round_trip(serve(handle))


@pytest.mark.parametrize(("settings", "problem"), [
    ({"address": "localhost:8200"}, "address must be http://HOST:PORT"),
    ({"address": "https://localhost", "tls_ca_cert": "/none.pem"}, 'seal "transit": .*No such file'),
    ({"address": "http://localhost", "disable_renewal": "perhaps"}, 'seal "transit": cannot parse'),
])  # fmt: skip
def test_invalid_settings_are_reported(settings, problem):
    with pytest.raises(InvalidRequest, match=problem):
        TransitSeal.from_config(CONFIG | settings)


@pytest.mark.parametrize(("token", "variables", "sent"), [
    ("env://SEAL", {"SEAL": "a", "VAULT_TOKEN": "b"}, "a"),
    ("file://token", {}, "from-file"),
    ("credential://token", {"CREDENTIALS_DIRECTORY": "."}, "from-file"),
    ("string://env://a", {}, "env://a"),
    ("file", {}, "file"),
    ("env://UNSET", {"VAULT_TOKEN": "b"}, "env://UNSET"),
    ("", {"VAULT_TOKEN": "file://token"}, "from-file"),
    ("", {"VAULT_TRANSIT_SEAL_TOKEN": "c"}, "c"),
    ("", {"BAO_TRANSIT_SEAL_TOKEN": "c"}, "c"),
    ("", {"VAULT_TRANSIT_SEAL_TOKEN": "c", "VAULT_TOKEN": "b"}, "b"),
    ("a", {"VAULT_TRANSIT_SEAL_TOKEN": "c", "VAULT_TOKEN": "b"}, "a"),
    ("", {}, None),
])  # fmt: skip
def test_the_sources_of_the_token(serve, tmp_path, monkeypatch, token, variables, sent):
    seen = set()
    monkeypatch.chdir(tmp_path)
    (tmp_path / "token").write_text("from-file\r\n", encoding="utf-8-sig")
    for name, value in ({"VAULT_TOKEN": "", "BAO_TOKEN": ""} | variables).items():
        monkeypatch.setenv(name, value)
    round_trip(
        serve(lambda request, body: seen.add(request.headers["X-Vault-Token"]) or echo(request, body)), token=token
    )
    assert seen == {sent}


def test_a_denied_request_says_why_there_is_no_token_until_its_file_appears(serve, tmp_path):
    def handle(request, body):
        if request.headers["X-Vault-Token"] != "t":
            raise ErrorResponse(403, {"errors": ["permission denied"]})
        return echo(request, body)

    address, file = serve(handle), tmp_path / "token"
    with pytest.raises(StoreError, match=r"permission denied \(the seal has no token"):
        asyncio.run(TransitSeal(address, "", "unseal", "transit").wrap(ROOT_KEY))
    seal = TransitSeal(address, f"file://{file}", "unseal", "transit", renews=False)
    for problem, next_content in (("No such file", b"\n"), ("is empty", b"\x80"), ("is not UTF-8 text", b"t")):
        with pytest.raises(StoreError, match=problem):
            asyncio.run(seal.wrap(ROOT_KEY))
        file.write_bytes(next_content)
    wrapped = asyncio.run(seal.wrap(ROOT_KEY))
    file.unlink()
    assert asyncio.run(seal.unwrap(wrapped)) == ROOT_KEY


async def test_only_a_seal_can_use_a_unix_socket_and_it_follows_redirects_from_there(serve, tmp_path, monkeypatch):
    async def handle(request):
        if "/decrypt/" in request.path:
            raise web.HTTPTemporaryRedirect(active + request.path)
        return web.json_response(echo(request, await request.read()))

    await asyncio.to_thread(monkeypatch.chdir, tmp_path)  # the length of a socket's path is limited
    active, runner = await asyncio.to_thread(serve, echo), web.ServerRunner(web.Server(handle))
    with pytest.raises(StoreError, match=r"unix://proxy cannot be reached: .*No such file"):
        await asyncio.to_thread(round_trip, "unix://proxy")
    await runner.setup()
    await web.UnixSite(runner, "proxy").start()
    assert await asyncio.to_thread(round_trip, "unix://proxy") == ROOT_KEY
    await runner.cleanup()
    with pytest.raises(InvalidRequest, match="address must be"):
        VaultClient("unix://proxy", "t")


def renewable(seconds):
    return {"auth": {"renewable": True, "lease_duration": seconds}}


async def renewing_seal(serve, monkeypatch, responses, sleep):
    """Return a seal that has been used once. Its renewals get ``responses``, and it waits by calling ``sleep``."""

    def handle(request, body):
        if request.path.endswith("/lookup-self"):
            raise ErrorResponse(403, {})
        if not request.path.endswith("/renew-self"):
            return echo(request, body)
        if isinstance(response := responses.pop(0), ErrorResponse):
            raise response
        return response

    monkeypatch.setattr(transit, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": sleep}))
    seal = TransitSeal(await asyncio.to_thread(serve, handle), "t", "unseal", "transit")
    await seal.wrap(ROOT_KEY)
    return seal


@pytest.mark.parametrize("last", [{"auth": {"renewable": False}}, ErrorResponse(400, {"errors": ["not renewable"]})])
async def test_the_token_is_renewed_despite_failures_for_as_long_as_it_is_renewable(serve, monkeypatch, last):
    responses = [renewable(600), ErrorResponse(503, {}), b"<html>", renewable(3), renewable(86400), last]
    delays = []

    async def sleep(seconds):
        delays.append(seconds)

    await (await renewing_seal(serve, monkeypatch, responses, sleep))._renewal_task
    assert delays == [400, pytest.approx(4, abs=1.01), pytest.approx(8, abs=2.01), 5, 3600]


async def test_closing_the_seal_stops_the_renewals(serve, monkeypatch):
    waiting = asyncio.Event()

    async def sleep(_):
        waiting.set()
        await asyncio.Future()

    seal = await renewing_seal(serve, monkeypatch, [renewable(600)], sleep)
    await waiting.wait()
    await seal.close()
    with pytest.raises(asyncio.CancelledError):
        await seal._renewal_task


async def test_a_token_is_reported_in_the_last_two_weeks_before_its_maximum_ttl(serve, monkeypatch):
    day, errors = 86400, []
    ttls = [3600, 3599, 32 * day, 15 * day, 13 * day, 13 * day]

    async def sleep(_):
        await is_created.wait()
        errors.append(seal.renewal_error)

    is_created = asyncio.Event()
    seal = await renewing_seal(serve, monkeypatch, [*map(renewable, ttls), {}], sleep)
    is_created.set()
    await seal._renewal_task
    assert ["has reached its maximum TTL" in error for error in errors] == [False, False, False, False, True, False]
