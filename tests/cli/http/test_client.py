"""Requests over plain TCP, TLS and Unix sockets; redirects, retries, errors."""

import errno
import ssl
from pathlib import Path
from unittest.mock import Mock

import pytest
from caveau.cli import values
from caveau.cli.errors import SetupError
from caveau.cli.flags import Flags, parse
from caveau.cli.global_flags import HTTP
from caveau.cli.http import transport
from caveau.cli.http.client import APIError, Client, ClientError, normalize_path
from caveau.cli.http.settings import Settings
from caveau.server.config import ListenerConfig
from caveau.server.process.certificates.pair import load_or_create_pair
from caveau.tests.support.peers import REFUSING_ADDRESS, Server

from ..conftest import Files, Runner
from ..stub import Stub, StubResponse, serving


def flags(*argv: str) -> Flags:
    return parse(HTTP, list(argv))[0]


def client(stub: Stub, *argv: str, slept: list[float] | None = None) -> Client:
    settings = Settings.from_flags(flags(f"-address={stub.address}", *argv))
    return Client(settings, sleep=(slept if slept is not None else []).append)


def test_headers_of_a_request(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "hvs.t")
    with serving(StubResponse(200, {"data": {}})) as stub:
        client(stub, "-ns=/a/b/", "-mfa=m:1", "-mfa=n:2", "-wrap-ttl=1m", "-header=X-A=b", "-policy-override").read("x")
        headers = stub.requests[0].headers
    assert headers["user-agent"] == "caveau"
    assert {name: headers[name] for name in headers if name.startswith("x-")} == {
        "x-vault-request": "true", "x-vault-token": "hvs.t", "x-vault-namespace": "a/b/", "x-vault-mfa": "m:1\nn:2",
        "x-vault-wrap-ttl": "1m0s", "x-a": "b", "x-vault-policy-override": "true",
    }  # fmt: skip


KV_UPGRADE = StubResponse(400, {"errors": [
    "Upgrading from non-versioned to versioned data. This backend will be unavailable for a brief period and will "
    "resume service shortly."
]})  # fmt: skip


def test_a_request_waits_until_a_new_kv_v2_mount_is_ready() -> None:
    with serving(KV_UPGRADE, KV_UPGRADE, StubResponse(200, {"data": {"version": 1}})) as stub:
        assert client(stub).write("kv/data/a", {"data": {}}) == {"data": {"version": 1}}
    assert len(stub.requests) == 3


def test_the_wait_for_a_kv_v2_mount_is_limited_by_the_timeout() -> None:
    slept: list[float] = []
    with serving(KV_UPGRADE) as stub, pytest.raises(APIError, match="Upgrading from non-versioned"):
        client(stub, slept=slept).read("kv/data/a")
    assert 55 < sum(slept) <= 60


@pytest.mark.parametrize(("header", "delays"), [("7", [7, 7]), ("3600", [10, 10])])
def test_a_retry_waits_for_retry_after_for_up_to_ten_seconds(header: str, delays: list[int], monkeypatch) -> None:
    monkeypatch.setenv("VAULT_MAX_RETRIES", "2")
    slept: list[float] = []
    with serving(StubResponse(429, {"errors": []}, headers={"Retry-After": header})) as stub, pytest.raises(APIError):
        client(stub, slept=slept).read("a")
    assert slept == delays


def test_twelve_retries_outlast_an_outage_of_a_minute(monkeypatch) -> None:
    monkeypatch.setenv("VAULT_MAX_RETRIES", "12")
    slept: list[float] = []
    with serving(StubResponse(503, {"errors": []})) as stub, pytest.raises(APIError):
        client(stub, slept=slept).read("a")
    assert 78 <= sum(slept) <= 117


def test_other_bad_requests_are_not_repeated() -> None:
    with serving(StubResponse(400, {"errors": ["no data provided"]})) as stub, pytest.raises(APIError):
        client(stub).write("kv/data/a", {})
    assert len(stub.requests) == 1


def test_mfa_credentials_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_MFA", "m:1, n:2")
    assert Settings.from_flags(flags()).headers["X-Vault-MFA"] == ["m:1", "n:2"]


def test_wrapping_data_needs_no_flag() -> None:
    with serving(StubResponse(200, {"data": {}})) as stub:
        client(stub).write("sys/wrapping/wrap", {"a": "b"})
        client(stub, "-wrap-ttl=1m").write("/sys/wrapping/wrap", {"a": "b"})
        client(stub).write("sys/wrapping/rewrap", {"token": "t"})
    assert [request.headers.get("x-vault-wrap-ttl") for request in stub.requests] == ["5m", "1m0s", None]


@pytest.mark.parametrize("words", [
    ("policy", "list"), ("policy", "read", "a"), ("secrets", "list"), ("auth", "list"), ("audit", "list"),
    ("namespace", "list"), ("token", "capabilities", "secret/a"), ("operator", "key-status"),
])  # fmt: skip
def test_a_wrapped_response_is_not_treated_as_empty(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...]
) -> None:
    """Otherwise a backup with VAULT_WRAP_TTL in its environment succeeds without saving anything."""
    with serving(StubResponse(200, {"data": None, "wrap_info": {"token": "hvs.w", "ttl": 60}})) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        monkeypatch.setenv("VAULT_WRAP_TTL", "1m")
        result = caveau(*words)
    assert (result.code, result.out) == (2, "")
    assert "the response is wrapped" in result.err


def test_a_wrapped_unlock_key_is_not_lost(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    with serving(StubResponse(200, {"data": None, "wrap_info": {"token": "hvs.w", "ttl": 60}})) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert "hvs.w" in caveau("namespace", "lock", "-wrap-ttl=1m", "a").out


def test_the_unlock_key_stays_out_of_other_requests() -> None:
    with serving(StubResponse(200, {"data": {}})) as stub:
        client(stub, "-unlock-key=k").read("x")
        assert "k" not in stub.requests[0].headers.values()


def test_verbs_paths_and_bodies() -> None:
    with serving(StubResponse(200, {"data": {"a": 1}})) as stub:
        api = client(stub)
        api.write("a b/c%", {"k": "é"})
        api.patch("p", {"k": None})
        api.list("l/", {"after": "x"})
        api.list("l", scan=True)
        api.delete("d", {"versions": ["1", "2"]})
    assert [(request.method, request.path, request.body) for request in stub.requests] == [
        ("PUT", "/v1/a%20b/c%25", {"k": "é"}), ("PATCH", "/v1/p", {"k": None}),
        ("GET", "/v1/l?after=x&list=true", None),
        ("GET", "/v1/l?scan=true", None), ("DELETE", "/v1/d?versions=1&versions=2", None),
    ]  # fmt: skip
    assert stub.requests[1].headers["content-type"] == "application/merge-patch+json"


@pytest.mark.parametrize(
    ("path", "cleaned"), [("a/b", "/a/b"), ("/a//b/", "/a/b"), ("a/../b", "/b"), ("../../x", "/x"), ("", "/")]
)
def test_clean(path: str, cleaned: str) -> None:
    assert normalize_path(path) == cleaned


def test_an_api_error_has_vaults_format(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "t")
    with (
        serving(StubResponse(403, {"errors": ["permission denied", "twice"]})) as stub,
        pytest.raises(APIError) as caught,
    ):
        client(stub, "-namespace=ns").read("x")
    assert str(caught.value) == (
        f"Error making API request.\n\nNamespace: ns/\nURL: GET {stub.address}/v1/x\nCode: 403. Errors:\n\n"
        "* permission denied\n* twice"
    )


def test_a_403_without_a_token_suggests_logging_in() -> None:
    with serving(*[StubResponse(403, {"errors": ["permission denied"]})] * 2) as stub:
        with pytest.raises(APIError, match="run caveau login, or set VAULT_TOKEN"):
            client(stub).read("team/secret/auth")
        with pytest.raises(APIError) as caught:
            client(stub).write("auth/jwt/login", {"jwt": "x"})
    assert str(caught.value).endswith("* permission denied")


def test_a_response_other_than_json_is_shown_unchanged() -> None:
    with serving(StubResponse(502, b"<html>bad gateway</html>")) as stub, pytest.raises(APIError) as caught:
        client(stub).read("x")
    assert str(caught.value).endswith("Code: 502. Raw Message:\n\n<html>bad gateway</html>")
    with serving(StubResponse(200, b"<html>")) as stub, pytest.raises(ClientError, match="not JSON"):
        client(stub).read("x")


def test_a_404_returns_none_unless_it_has_warnings() -> None:
    with serving(StubResponse(404, {"errors": []}), StubResponse(404, {"errors": [], "warnings": ["w"]})) as stub:
        assert client(stub).read("x") is None
        assert (client(stub).read("x") or {})["warnings"] == ["w"]


REQUEST_COMMANDS = [
    ("login", "-no-store", "root"), ("token", "lookup"), ("secrets", "list"), ("auth", "list"), ("audit", "list"),
    ("policy", "list"), ("policy", "read", "a"), ("namespace", "list"), ("read", "secret/a"), ("list", "secret"),
    ("kv", "get", "secret/a"), ("delete", "secret/a"), ("unwrap", "hvs.w"), ("version-history",),
]  # fmt: skip


@pytest.mark.parametrize("words", REQUEST_COMMANDS, ids=" ".join)
@pytest.mark.parametrize("body", [b"<html>Not Found</html>", {"detail": "Not Found"}, {"errors": [{"code": "NONE"}]}])
def test_a_404_of_another_web_server_does_not_mean_that_there_is_nothing(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...], body: object
) -> None:
    with serving(StubResponse(404, body)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau(*words)
    assert (result.code, result.out) == (2, "")
    assert f"No Vault server found at {stub.address}. Check VAULT_ADDR." in result.err


@pytest.mark.peer
@pytest.mark.parametrize("words", REQUEST_COMMANDS, ids=" ".join)
def test_an_address_that_ends_with_v1_is_explained(
    caveau: Runner, at_server: Server, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...]
) -> None:
    monkeypatch.setenv("VAULT_ADDR", f"{at_server.address}/v1")
    result = caveau(*words)
    assert (result.code, result.out) == (2, "")
    assert f"No Vault server found at {at_server.address}/v1; try {at_server.address}. Check" in result.err


@pytest.mark.peer
def test_a_404_without_a_body_can_be_of_a_vault_server(caveau: Runner, at_server: Server) -> None:
    result = caveau("kv", "metadata", "patch", "-max-versions=2", "secret/none")
    assert result.code == 2
    assert "No Vault server" not in result.err


def test_a_404_behind_a_path_prefix_still_returns_none() -> None:
    with serving(StubResponse(404, {"errors": []}), StubResponse(503, {"initialized": True, "sealed": True})) as stub:
        assert Client(Settings.from_flags(flags(f"-address={stub.address}/vault"))).read("x") is None
    assert [request.path for request in stub.requests] == ["/vault/v1/x", "/vault/v1/sys/health"]
    assert "x-vault-token" not in stub.requests[1].headers


@pytest.mark.parametrize("words", [("login", "-no-store", "t"), ("token", "lookup"), ("secrets", "list")], ids=" ".join)
def test_a_404_for_a_builtin_path_is_an_error(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...]
) -> None:
    with serving(StubResponse(404, {"errors": []})) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau(*words)
    assert (result.code, result.out) == (2, "")


def test_a_response_without_an_envelope_is_data() -> None:
    with serving(
        StubResponse(200, {"active": False}), StubResponse(200, {"warnings": ["w"]}), StubResponse(200, {})
    ) as stub:
        api = client(stub)
        assert api.write("identity/oidc/introspect") == {"data": {"active": False}}
        assert api.read("x") == {"warnings": ["w"]}
        assert api.read("x") == {}


def test_a_redirect_is_followed_with_method_body_and_token(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "hvs.t")
    with serving(StubResponse(200, {"data": {"a": 1}})) as leader:
        moved = StubResponse(307, None, {"Location": f"{leader.address}/v1/x?q=1"})
        with serving(moved) as standby:
            assert client(standby).write("x", {"k": 1}) == {"data": {"a": 1}}
            request = leader.requests[0]
            assert (request.method, request.path, request.body) == ("PUT", "/v1/x?q=1", {"k": 1})
            assert request.headers["x-vault-token"] == "hvs.t"
            with pytest.raises(ClientError, match="-disable-redirects"):
                client(standby, "-disable-redirects").write("x", {"k": 1})
    with (
        serving(StubResponse(307, None, {"Location": "/v1/x"})) as loop,
        pytest.raises(ClientError, match="more than once"),
    ):
        client(loop).read("x")
    assert len(loop.requests) == 2


def test_a_redirect_never_leaves_tls(https: Stub, certificate: Files) -> None:
    https.responses = [StubResponse(307, None, {"Location": "http://127.0.0.1:1/v1/x"})]
    with pytest.raises(ClientError, match="downgrade"):
        client(https, f"-ca-cert={certificate.cert}").read("x")


def test_requests_are_retried_only_if_configured(monkeypatch: pytest.MonkeyPatch) -> None:
    with serving(StubResponse(503, {"errors": ["sealed"]})) as stub:
        with pytest.raises(APIError):
            client(stub).read("x")
        assert len(stub.requests) == 1
    monkeypatch.setenv("VAULT_MAX_RETRIES", "3")
    slept: list[float] = []
    errors = [StubResponse(status, {"errors": []}) for status in (500, 412, 429)]
    with serving(*errors, StubResponse(200, {"data": {}})) as stub:
        assert client(stub, slept=slept).read("x") == {"data": {}}
        assert len(stub.requests) == 4
    assert len(slept) == 3
    assert 1.0 <= slept[0] <= 1.5 <= 2.0 <= slept[1] <= 3.0
    with serving(StubResponse(412, {"errors": []})) as stub, pytest.raises(APIError):
        client(stub).with_settings(headers={"if-none-match": "*"}).write("x", {})
    assert len(stub.requests) == 1
    with serving(StubResponse(501, {"errors": []})) as stub, pytest.raises(APIError):
        client(stub).read("x")
    assert len(stub.requests) == 1
    with serving(StubResponse(400, {"errors": []})) as stub, pytest.raises(APIError):
        client(stub).read("x")
    assert len(stub.requests) == 1


def test_a_refused_connection_is_reported_with_its_address() -> None:
    gone = Client(Settings.from_flags(flags(f"-address=http://{REFUSING_ADDRESS}")))
    with pytest.raises(ClientError) as caught:
        gone.read("x")
    assert (
        str(caught.value)
        == f'Get "http://{REFUSING_ADDRESS}/v1/x": dial tcp {REFUSING_ADDRESS}: connect: connection refused'
    )


def test_a_refused_connection_at_the_default_address_mentions_vault_addr(monkeypatch: pytest.MonkeyPatch) -> None:
    refused = ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
    monkeypatch.setattr("socket.create_connection", Mock(side_effect=refused))
    with pytest.raises(ClientError, match=r"connection refused\nIf the server has another address, set VAULT_ADDR\."):
        Client(Settings.from_flags(flags())).read("x")


def test_unix_socket(tmp_path: Path) -> None:
    path = str(tmp_path / "s")
    with serving(StubResponse(200, {"data": {"a": 1}}), unix=path) as stub:
        assert client(stub).read("x") == {"data": {"a": 1}}
        assert stub.requests[0].headers["host"] == "localhost"
    with pytest.raises(ClientError, match=f"dial unix {path}: connect: "):
        client(stub).read("x")


def test_tls_is_verified(https: Stub, certificate: Files, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ClientError, match="failed to verify certificate"):
        client(https).read("x")
    assert not https.requests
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
    load_or_create_pair(ListenerConfig(tls_cert_file=both, tls_acme_domains=("127.0.0.1",)))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(both)
    with (
        serving(StubResponse(200, {}), tls=context) as stub,
        pytest.raises(ClientError, match="only a temporary certificate"),
    ):
        client(stub).read("x")


def test_a_client_certificate_is_presented(certificate: Files) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.cert, certificate.key)
    context.verify_mode, context.verify_flags = ssl.CERT_REQUIRED, ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_verify_locations(certificate.cert)
    with serving(StubResponse(200, {"data": {"a": 1}}), tls=context) as stub:
        trust = f"-ca-cert={certificate.cert}"
        with pytest.raises(ClientError):
            client(stub, trust).read("x")
        with pytest.raises(ClientError, match="its key must be set together"):
            client(stub, trust, f"-client-cert={certificate.cert}").read("x")
        client_cert = (f"-client-cert={certificate.cert}", f"-client-key={certificate.key}")
        assert client(stub, trust, *client_cert).read("x") == {"data": {"a": 1}}


def test_an_invalid_tls_file_is_reported(https: Stub, certificate: Files) -> None:
    with pytest.raises(ClientError, match=f"{certificate.key} contains no certificate in PEM format$"):
        client(https, f"-client-cert={certificate.key}", f"-client-key={certificate.key}").read("x")


def test_missing_tls_files_are_reported(https: Stub, tmp_path: Path) -> None:
    with pytest.raises(ClientError, match=r"/none\.pem"):
        client(https, "-ca-cert=/none.pem").read("x")
    (tmp_path / "empty").mkdir()
    with pytest.raises(ClientError, match="no certificate in"):
        client(https, f"-ca-path={tmp_path}/empty").read("x")


def test_https_to_a_plain_server_says_which_address_to_set() -> None:
    with serving(StubResponse(200, {"data": {}})) as stub:
        wrong = stub.address.replace("http:", "https:")
        with pytest.raises(ClientError) as caught:
            Client(Settings.from_flags(flags(f"-address={wrong}"))).read("x")
    assert "server gave HTTP response to HTTPS client" in str(caught.value)
    assert f"Set VAULT_ADDR={stub.address}" in str(caught.value)


def test_http_to_a_tls_server_says_which_address_to_set(https: Stub) -> None:
    wrong = https.address.replace("https:", "http:")
    with pytest.raises(ClientError) as caught:
        Client(Settings.from_flags(flags(f"-address={wrong}"))).read("x")
    assert f"Set VAULT_ADDR={https.address}" in str(caught.value)
    assert not https.requests


def test_gos_error_for_http_to_https_is_recognized() -> None:
    go = StubResponse(400, b"Client sent an HTTP request to an HTTPS server.\n")
    with serving(go) as stub, pytest.raises(ClientError, match="Set VAULT_ADDR=https://127"):
        client(stub).read("x")


def test_a_token_that_would_break_the_header_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "hvs.a\nX-Evil: 1")
    with serving() as stub, pytest.raises(ClientError, match="non-printable") as caught:
        client(stub).read("x")
    assert "hvs.a" not in str(caught.value)
    assert not stub.requests


@pytest.mark.parametrize(
    ("argv", "message"),
    [(["-address=127.0.0.1:8200"], "the address must start with"),
     (["-address=ftp://x"], 'unsupported protocol scheme "ftp"'),
     (["-address=http://"], "no host"), (["-address=http://x:zz"], "parse"),
     (["-header=x-vault-token=t"], "start with X-Vault-")],
)  # fmt: skip
def test_invalid_settings_are_rejected(argv: list[str], message: str) -> None:
    with pytest.raises(SetupError, match=message):
        Settings.from_flags(flags(*argv))


def test_settings_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    assert Settings.from_flags(flags()).address.text == "https://127.0.0.1:8200"
    monkeypatch.setenv("VAULT_ADDR", "https://vault.example/prefix/")
    monkeypatch.setenv("VAULT_CLIENT_TIMEOUT", "2m")
    monkeypatch.setenv("VAULT_NAMESPACE", "team")
    settings = Settings.from_flags(flags())
    assert (settings.address.port, settings.address.prefix, settings.timeout) == (443, "/prefix", 120.0)
    assert settings.namespace == "team/"
    monkeypatch.setenv("VAULT_AGENT_ADDR", "http://agent:8100")
    assert Settings.from_flags(flags()).address.text == "http://agent:8100"
    for name in ("VAULT_CLIENT_TIMEOUT", "VAULT_MAX_RETRIES"):
        monkeypatch.setenv(name, "zz")
        with pytest.raises(SetupError, match=f'could not parse "{name}"'):
            Settings.from_flags(flags())
        monkeypatch.delenv(name)


def test_a_silent_server_times_out() -> None:
    import socket

    with socket.socket() as mute:
        mute.bind(("127.0.0.1", 0))
        mute.listen()
        address = transport.parse_address(f"http://127.0.0.1:{mute.getsockname()[1]}")
        with pytest.raises(transport.TransportError, match=r"no response within 0\.05 seconds"):
            transport.exchange(address, transport.TLS(), "GET", "/", {}, None, 0.05)


def test_a_write_that_times_out_is_not_reported_as_failed() -> None:
    import socket

    with socket.create_server(("127.0.0.1", 0)) as mute:
        settings = Settings.from_flags(flags(f"-address=http://127.0.0.1:{mute.getsockname()[1]}"))
        impatient = Client(settings).with_settings(timeout=0.05)
        with pytest.raises(ClientError, match="may still complete this request"):
            impatient.write("sys/move", {"from": "kv/a", "to": "kv/b"})
        with pytest.raises(ClientError, match=r"seconds$"):
            impatient.read("kv/a")


def test_a_full_disk_is_not_reported_as_an_error_of_the_server() -> None:
    with (
        serving(StubResponse(200, b"a\nb\n")) as stub,
        open("/dev/full", "wb", buffering=0) as file,
        pytest.raises(OSError, match="No space left"),
        client(stub).stream_lines("a", {}) as lines,
    ):
        file.writelines(lines)


def test_headers_are_utf_8() -> None:
    with serving(StubResponse(200, {"data": {}})) as stub:
        client(stub, "-namespace=équipe-名").read("a")
        assert stub.requests[0].headers["x-vault-namespace"].encode("latin-1").decode() == "équipe-名/"
        for bad in ("-header=a b=c", "-header=a=b\nc", "-mfa=\udce9"):
            with pytest.raises(ClientError, match="invalid header"):
                client(stub, bad).read("a")


def test_requests_that_are_not_utf8_are_not_sent() -> None:
    with serving() as stub:
        for path, data in (("caf\udce9", {}), ("a", {"b": "caf\udce9"})):
            with pytest.raises(ClientError, match="the request is not UTF-8 text"):
                client(stub).write(path, data)
    assert not stub.requests


def test_numbers_are_sent_as_they_were_written() -> None:
    written = '{"a":0.00001,"b":1e400,"c":12345678901234567890,"d":1.10}'
    with serving() as stub:
        client(stub).write("a", values.loads(written))
    assert stub.raw == [written.encode()]


def test_an_unknown_namespace_is_an_error() -> None:
    response = StubResponse(404, {"errors": ["namespace not found"]})
    with serving(response) as stub, pytest.raises(APIError, match="namespace not found"):
        client(stub, "-namespace=old").read("secret/app")


@pytest.mark.parametrize(("name", "has_hint"), [("jürgen", True), ("ann@example.net", True), ("juergen", False)])
def test_a_name_that_the_server_cannot_have_is_explained(name: str, has_hint: bool) -> None:
    with serving(StubResponse(404, {"errors": ["unsupported path"]})) as stub, pytest.raises(APIError) as caught:
        client(stub).write(f"auth/userpass/users/{name}", {})
    assert ("Most names can only contain the letters a to z" in str(caught.value)) == has_hint
