"""Requests over plain TCP, TLS and Unix sockets; redirects, retries, errors."""

from __future__ import annotations

import errno
import ssl
from pathlib import Path
from unittest.mock import Mock

import pytest
from caveau.cli import transport, values
from caveau.cli.client import APIError, Client, ClientError, Settings, SetupError, clean
from caveau.cli.flags import Flags, parse
from caveau.cli.global_flags import HTTP
from caveau.server.certificates.pair import provide
from caveau.server.config import ListenerConfig
from caveau.tests.peers import NOWHERE, Server

from .conftest import Files, Runner
from .stub import Answer, Stub, serving


def flags(*argv: str) -> Flags:
    return parse(HTTP, list(argv))[0]


def client(stub: Stub, *argv: str, slept: list[float] | None = None) -> Client:
    settings = Settings.of(flags(f"-address={stub.address}", *argv))
    return Client(settings, sleep=(slept if slept is not None else []).append)


def test_headers_of_a_request(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "hvs.t")
    with serving(Answer(200, {"data": {}})) as stub:
        client(stub, "-ns=/a/b/", "-mfa=m:1", "-mfa=n:2", "-wrap-ttl=1m", "-header=X-A=b", "-policy-override").read("x")
        headers = stub.asked[0].headers
    assert {name: headers[name] for name in headers if name.startswith("x-")} == {
        "x-vault-request": "true", "x-vault-token": "hvs.t", "x-vault-namespace": "a/b/", "x-vault-mfa": "m:1\nn:2",
        "x-vault-wrap-ttl": "1m0s", "x-a": "b", "x-vault-policy-override": "true",
    }  # fmt: skip


def test_factors_in_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_MFA", "m:1, n:2")
    assert Settings.of(flags()).headers["X-Vault-MFA"] == ["m:1", "n:2"]


def test_wrapping_data_needs_no_flag() -> None:
    with serving(Answer(200, {"data": {}})) as stub:
        client(stub).write("sys/wrapping/wrap", {"a": "b"})
        client(stub, "-wrap-ttl=1m").write("/sys/wrapping/wrap", {"a": "b"})
        client(stub).write("sys/wrapping/rewrap", {"token": "t"})
    assert [request.headers.get("x-vault-wrap-ttl") for request in stub.asked] == ["5m", "1m0s", None]


@pytest.mark.parametrize("words", [
    ("policy", "list"), ("policy", "read", "a"), ("secrets", "list"), ("auth", "list"), ("audit", "list"),
    ("namespace", "list"), ("token", "capabilities", "secret/a"), ("operator", "key-status"),
])  # fmt: skip
def test_a_wrapped_answer_is_not_taken_for_an_empty_one(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...]
) -> None:
    """Otherwise a backup with VAULT_WRAP_TTL in its environment succeeds without saving anything."""
    with serving(Answer(200, {"data": None, "wrap_info": {"token": "hvs.w", "ttl": 60}})) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        monkeypatch.setenv("VAULT_WRAP_TTL", "1m")
        result = caveau(*words)
    assert (result.code, result.out) == (2, "")
    assert "the answer is wrapped" in result.err


def test_a_wrapped_unlock_key_is_not_lost(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    with serving(Answer(200, {"data": None, "wrap_info": {"token": "hvs.w", "ttl": 60}})) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert "hvs.w" in caveau("namespace", "lock", "-wrap-ttl=1m", "a").out


def test_the_unlock_key_stays_out_of_other_requests() -> None:
    with serving(Answer(200, {"data": {}})) as stub:
        client(stub, "-unlock-key=k").read("x")
        assert "k" not in stub.asked[0].headers.values()


def test_verbs_paths_and_bodies() -> None:
    with serving(Answer(200, {"data": {"a": 1}})) as stub:
        api = client(stub)
        api.write("a b/c%", {"k": "é"})
        api.patch("p", {"k": None})
        api.list("l/", {"after": "x"})
        api.list("l", scan=True)
        api.delete("d", {"versions": ["1", "2"]})
    assert [(request.method, request.path, request.body) for request in stub.asked] == [
        ("PUT", "/v1/a%20b/c%25", {"k": "é"}), ("PATCH", "/v1/p", {"k": None}),
        ("GET", "/v1/l?after=x&list=true", None),
        ("GET", "/v1/l?scan=true", None), ("DELETE", "/v1/d?versions=1&versions=2", None),
    ]  # fmt: skip
    assert stub.asked[1].headers["content-type"] == "application/merge-patch+json"


@pytest.mark.parametrize(
    ("path", "cleaned"), [("a/b", "/a/b"), ("/a//b/", "/a/b"), ("a/../b", "/b"), ("../../x", "/x"), ("", "/")]
)
def test_clean(path: str, cleaned: str) -> None:
    assert clean(path) == cleaned


def test_an_error_is_the_originals_block(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "t")
    with serving(Answer(403, {"errors": ["permission denied", "twice"]})) as stub, pytest.raises(APIError) as caught:
        client(stub, "-namespace=ns").read("x")
    assert str(caught.value) == (
        f"Error making API request.\n\nNamespace: ns/\nURL: GET {stub.address}/v1/x\nCode: 403. Errors:\n\n"
        "* permission denied\n* twice"
    )


def test_without_a_token_a_refusal_says_what_is_missing() -> None:
    with serving(*[Answer(403, {"errors": ["permission denied"]})] * 2) as stub:
        with pytest.raises(APIError, match="run caveau login, or set VAULT_TOKEN"):
            client(stub).read("team/secret/auth")
        with pytest.raises(APIError) as caught:
            client(stub).write("auth/jwt/login", {"jwt": "x"})
    assert str(caught.value).endswith("* permission denied")


def test_an_answer_other_than_json_is_shown_unchanged() -> None:
    with serving(Answer(502, b"<html>bad gateway</html>")) as stub, pytest.raises(APIError) as caught:
        client(stub).read("x")
    assert str(caught.value).endswith("Code: 502. Raw Message:\n\n<html>bad gateway</html>")
    with serving(Answer(200, b"<html>")) as stub, pytest.raises(ClientError, match="not JSON"):
        client(stub).read("x")


def test_nothing_there_is_none_but_warnings_are_kept() -> None:
    with serving(Answer(404, {"errors": []}), Answer(404, {"errors": [], "warnings": ["w"]})) as stub:
        assert client(stub).read("x") is None
        assert (client(stub).read("x") or {})["warnings"] == ["w"]


ASKING = [
    ("login", "-no-store", "root"), ("token", "lookup"), ("secrets", "list"), ("auth", "list"), ("audit", "list"),
    ("policy", "list"), ("policy", "read", "a"), ("namespace", "list"), ("read", "secret/a"), ("list", "secret"),
    ("kv", "get", "secret/a"), ("delete", "secret/a"), ("unwrap", "hvs.w"), ("version-history",),
]  # fmt: skip


@pytest.mark.parametrize("words", ASKING, ids=" ".join)
@pytest.mark.parametrize("body", [b"<html>Not Found</html>", {"detail": "Not Found"}, {"errors": [{"code": "NONE"}]}])
def test_a_404_of_another_web_server_does_not_mean_that_there_is_nothing(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...], body: object
) -> None:
    with serving(Answer(404, body)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau(*words)
    assert (result.code, result.out) == (2, "")
    assert f"There is no Vault server at {stub.address}. Check VAULT_ADDR." in result.err


@pytest.mark.parametrize("words", ASKING, ids=" ".join)
def test_an_address_that_ends_with_v1_is_explained(
    caveau: Runner, at_server: Server, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...]
) -> None:
    monkeypatch.setenv("VAULT_ADDR", f"{at_server.address}/v1")
    result = caveau(*words)
    assert (result.code, result.out) == (2, "")
    assert f"no Vault server at {at_server.address}/v1, but perhaps at {at_server.address}. Check" in result.err


def test_a_404_without_a_body_can_be_of_a_vault_server(caveau: Runner, at_server: Server) -> None:
    result = caveau("kv", "metadata", "patch", "-max-versions=2", "secret/none")
    assert result.code == 2
    assert "no Vault server" not in result.err


def test_below_the_path_of_a_proxy_nothing_is_still_nothing() -> None:
    with serving(Answer(404, {"errors": []}), Answer(503, {"initialized": True, "sealed": True})) as stub:
        assert Client(Settings.of(flags(f"-address={stub.address}/vault"))).read("x") is None
    assert [request.path for request in stub.asked] == ["/vault/v1/x", "/vault/v1/sys/health"]
    assert "x-vault-token" not in stub.asked[1].headers


@pytest.mark.parametrize("words", [("login", "-no-store", "t"), ("token", "lookup"), ("secrets", "list")], ids=" ".join)
def test_what_every_server_has_cannot_be_missing(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...]
) -> None:
    with serving(Answer(404, {"errors": []})) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau(*words)
    assert (result.code, result.out) == (2, "")


def test_an_answer_without_an_envelope_is_data() -> None:
    with serving(Answer(200, {"active": False}), Answer(200, {"warnings": ["w"]}), Answer(200, {})) as stub:
        api = client(stub)
        assert api.write("identity/oidc/introspect") == {"data": {"active": False}}
        assert api.read("x") == {"warnings": ["w"]}
        assert api.read("x") == {}


def test_a_redirect_is_followed_with_method_body_and_token(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "hvs.t")
    with serving(Answer(200, {"data": {"a": 1}})) as leader:
        moved = Answer(307, None, {"Location": f"{leader.address}/v1/x?q=1"})
        with serving(moved) as standby:
            assert client(standby).write("x", {"k": 1}) == {"data": {"a": 1}}
            request = leader.asked[0]
            assert (request.method, request.path, request.body) == ("PUT", "/v1/x?q=1", {"k": 1})
            assert request.headers["x-vault-token"] == "hvs.t"
            with pytest.raises(ClientError, match="-disable-redirects"):
                client(standby, "-disable-redirects").write("x", {"k": 1})
    with serving(Answer(307, None, {"Location": "/v1/x"})) as loop, pytest.raises(ClientError, match="more than once"):
        client(loop).read("x")
    assert len(loop.asked) == 2


def test_a_redirect_never_leaves_tls(https: Stub, certificate: Files) -> None:
    https.answers = [Answer(307, None, {"Location": "http://127.0.0.1:1/v1/x"})]
    with pytest.raises(ClientError, match="downgrade"):
        client(https, f"-ca-cert={certificate.cert}").read("x")


def test_retries_only_where_asked_for(monkeypatch: pytest.MonkeyPatch) -> None:
    with serving(Answer(503, {"errors": ["sealed"]})) as stub:
        with pytest.raises(APIError):
            client(stub).read("x")
        assert len(stub.asked) == 1
    monkeypatch.setenv("VAULT_MAX_RETRIES", "3")
    slept: list[float] = []
    errors = [Answer(status, {"errors": []}) for status in (500, 412, 429)]
    with serving(*errors, Answer(200, {"data": {}})) as stub:
        assert client(stub, slept=slept).read("x") == {"data": {}}
        assert len(stub.asked) == 4
    assert len(slept) == 3
    assert 1.0 <= slept[0] <= 1.5 <= 2.0 <= slept[1] <= 3.0
    with serving(Answer(501, {"errors": []})) as stub, pytest.raises(APIError):
        client(stub).read("x")
    assert len(stub.asked) == 1
    with serving(Answer(400, {"errors": []})) as stub, pytest.raises(APIError):
        client(stub).read("x")
    assert len(stub.asked) == 1


def test_a_refused_connection_is_reported_with_its_address() -> None:
    gone = Client(Settings.of(flags(f"-address=http://{NOWHERE}")))
    with pytest.raises(ClientError) as caught:
        gone.read("x")
    assert str(caught.value) == f'Get "http://{NOWHERE}/v1/x": dial tcp {NOWHERE}: connect: connection refused'


def test_a_refused_connection_at_the_default_address_mentions_vault_addr(monkeypatch: pytest.MonkeyPatch) -> None:
    refused = ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
    monkeypatch.setattr("socket.create_connection", Mock(side_effect=refused))
    with pytest.raises(ClientError, match=r"connection refused\nIf the server has another address, set VAULT_ADDR\."):
        Client(Settings.of(flags())).read("x")


def test_unix_socket(tmp_path: Path) -> None:
    path = str(tmp_path / "s")
    with serving(Answer(200, {"data": {"a": 1}}), unix=path) as stub:
        assert client(stub).read("x") == {"data": {"a": 1}}
        assert stub.asked[0].headers["host"] == "localhost"
    with pytest.raises(ClientError, match=f"dial unix {path}: connect: "):
        client(stub).read("x")


def test_tls_is_verified(https: Stub, certificate: Files, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ClientError, match="failed to verify certificate"):
        client(https).read("x")
    assert not https.asked
    assert client(https, f"-ca-cert={certificate.cert}").read("x") == {"data": {"a": 1}}
    (tmp_path / "ca").mkdir()
    for name in certificate:  # as in a directory of Kubernetes, which has the key too
        (tmp_path / "ca" / Path(name).name).write_text(Path(name).read_text())
    assert client(https, f"-ca-path={tmp_path}/ca").read("x") == {"data": {"a": 1}}
    assert client(https, f"-ca-cert={certificate.cert}", "-tls-server-name=vault.example").read("x")
    assert client(https, f"-ca-cert={certificate.cert}", "-tls-server-name=vault-0.vault-internal").read("x")
    with pytest.raises(ClientError, match=r"certificate.*other\.example"):
        client(https, f"-ca-cert={certificate.cert}", "-tls-server-name=other.example").read("x")
    assert client(https, "-tls-skip-verify").read("x")
    monkeypatch.setenv("VAULT_CACERT_BYTES", Path(certificate.cert).read_text())
    assert client(https).read("x")


def test_the_temporary_certificate_of_a_new_server_is_explained(tmp_path: Path) -> None:
    both = str(tmp_path / "certificate.pem")
    provide(ListenerConfig(tls_cert_file=both, tls_acme_domains=("127.0.0.1",)))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(both)
    with serving(Answer(200, {}), tls=context) as stub, pytest.raises(ClientError, match="only a temporary one"):
        client(stub).read("x")


def test_a_client_certificate_is_shown(certificate: Files) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.cert, certificate.key)
    context.verify_mode, context.verify_flags = ssl.CERT_REQUIRED, ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_verify_locations(certificate.cert)
    with serving(Answer(200, {"data": {"a": 1}}), tls=context) as stub:
        trust = f"-ca-cert={certificate.cert}"
        with pytest.raises(ClientError):
            client(stub, trust).read("x")
        with pytest.raises(ClientError, match="its key must be set together"):
            client(stub, trust, f"-client-cert={certificate.cert}").read("x")
        client_cert = (f"-client-cert={certificate.cert}", f"-client-key={certificate.key}")
        assert client(stub, trust, *client_cert).read("x") == {"data": {"a": 1}}


def test_a_wrong_tls_file_is_named(https: Stub, certificate: Files) -> None:
    with pytest.raises(ClientError, match=f"{certificate.key} contains no certificate in PEM format$"):
        client(https, f"-client-cert={certificate.key}", f"-client-key={certificate.key}").read("x")


def test_missing_tls_files_are_named(https: Stub, tmp_path: Path) -> None:
    with pytest.raises(ClientError, match=r"/none\.pem"):
        client(https, "-ca-cert=/none.pem").read("x")
    (tmp_path / "empty").mkdir()
    with pytest.raises(ClientError, match="no certificate in"):
        client(https, f"-ca-path={tmp_path}/empty").read("x")


def test_https_to_a_plain_server_says_which_address_to_set() -> None:
    with serving(Answer(200, {"data": {}})) as stub:
        wrong = stub.address.replace("http:", "https:")
        with pytest.raises(ClientError) as caught:
            Client(Settings.of(flags(f"-address={wrong}"))).read("x")
    assert "server gave HTTP response to HTTPS client" in str(caught.value)
    assert f"Set VAULT_ADDR={stub.address}" in str(caught.value)


def test_http_to_a_tls_server_says_which_address_to_set(https: Stub) -> None:
    wrong = https.address.replace("https:", "http:")
    with pytest.raises(ClientError) as caught:
        Client(Settings.of(flags(f"-address={wrong}"))).read("x")
    assert f"Set VAULT_ADDR={https.address}" in str(caught.value)
    assert not https.asked


def test_a_go_server_that_explains_itself_is_understood() -> None:
    go = Answer(400, b"Client sent an HTTP request to an HTTPS server.\n")
    with serving(go) as stub, pytest.raises(ClientError, match="Set VAULT_ADDR=https://127"):
        client(stub).read("x")


def test_a_token_that_would_break_the_header_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "hvs.a\nX-Evil: 1")
    with serving() as stub, pytest.raises(ClientError, match="non-printable") as caught:
        client(stub).read("x")
    assert "hvs.a" not in str(caught.value)
    assert not stub.asked


@pytest.mark.parametrize(
    ("argv", "message"),
    [(["-address=127.0.0.1:8200"], "an address starts with"),
     (["-address=ftp://x"], 'unsupported protocol scheme "ftp"'),
     (["-address=http://"], "no host"), (["-address=http://x:zz"], "parse"),
     (["-header=x-vault-token=t"], "start with X-Vault-")],
)  # fmt: skip
def test_settings_that_make_no_client(argv: list[str], message: str) -> None:
    with pytest.raises(SetupError, match=message):
        Settings.of(flags(*argv))


def test_settings_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    assert Settings.of(flags()).address.text == "https://127.0.0.1:8200"
    monkeypatch.setenv("VAULT_ADDR", "https://vault.example/prefix/")
    monkeypatch.setenv("VAULT_CLIENT_TIMEOUT", "2m")
    monkeypatch.setenv("VAULT_NAMESPACE", "team")
    settings = Settings.of(flags())
    assert (settings.address.port, settings.address.prefix, settings.timeout) == (443, "/prefix", 120.0)
    assert settings.namespace == "team/"
    monkeypatch.setenv("VAULT_AGENT_ADDR", "http://agent:8100")
    assert Settings.of(flags()).address.text == "http://agent:8100"
    for name in ("VAULT_CLIENT_TIMEOUT", "VAULT_MAX_RETRIES"):
        monkeypatch.setenv(name, "zz")
        with pytest.raises(SetupError, match=f'could not parse "{name}"'):
            Settings.of(flags())
        monkeypatch.delenv(name)


def test_silence_ends() -> None:
    import socket

    with socket.socket() as mute:
        mute.bind(("127.0.0.1", 0))
        mute.listen()
        address = transport.parse_address(f"http://127.0.0.1:{mute.getsockname()[1]}")
        with pytest.raises(transport.TransportError, match=r"no answer within 0\.05 seconds"):
            transport.exchange(address, transport.TLS(), "GET", "/", {}, None, 0.05)


def test_a_full_disk_is_not_reported_as_an_error_of_the_server() -> None:
    with (
        serving(Answer(200, b"a\nb\n")) as stub,
        open("/dev/full", "wb", buffering=0) as file,
        pytest.raises(OSError, match="No space left"),
        client(stub).lines("a", {}) as lines,
    ):
        file.writelines(lines)


def test_headers_are_utf_8() -> None:
    with serving(Answer(200, {"data": {}})) as stub:
        client(stub, "-namespace=équipe-名").read("a")
        assert stub.asked[0].headers["x-vault-namespace"].encode("latin-1").decode() == "équipe-名/"
        for bad in ("-header=a b=c", "-header=a=b\nc", "-mfa=\udce9"):
            with pytest.raises(ClientError, match="invalid header"):
                client(stub, bad).read("a")


def test_requests_that_are_not_utf8_are_not_sent() -> None:
    with serving() as stub:
        for path, data in (("caf\udce9", {}), ("a", {"b": "caf\udce9"})):
            with pytest.raises(ClientError, match="the request is not UTF-8 text"):
                client(stub).write(path, data)
    assert not stub.asked


def test_numbers_are_sent_as_they_were_written() -> None:
    written = '{"a":0.00001,"b":1e400,"c":12345678901234567890,"d":1.10}'
    with serving() as stub:
        client(stub).write("a", values.loads(written))
    assert stub.raw == [written.encode()]


def test_an_unknown_namespace_is_an_error() -> None:
    response = Answer(404, {"errors": ["namespace not found"]})
    with serving(response) as stub, pytest.raises(APIError, match="namespace not found"):
        client(stub, "-namespace=old").read("secret/app")


@pytest.mark.parametrize(("name", "has_hint"), [("jürgen", True), ("ann@example.net", True), ("juergen", False)])
def test_a_name_that_the_server_cannot_have_is_explained(name: str, has_hint: bool) -> None:
    with serving(Answer(404, {"errors": ["unsupported path"]})) as stub, pytest.raises(APIError) as caught:
        client(stub).write(f"auth/userpass/users/{name}", {})
    assert ("Most names can only have the letters a to z" in str(caught.value)) == has_hint
