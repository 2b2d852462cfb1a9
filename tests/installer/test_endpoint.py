"""How the flags choose the address and the source of TLS, and the configuration that results."""

import itertools
import socket

import pytest
from caveau.cli.errors import CommandError
from caveau.cli.flags import parse
from caveau.installer import address_change, configuration
from caveau.installer.command import SETUP
from caveau.installer.endpoint import Endpoint, check_flags
from caveau.installer.external_certificate import CertificateFiles
from caveau.installer.site import Site, load_config
from caveau.installer.snapshot import SavedAddress
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import free_port

OWN = Endpoint("https://vault.lan:8200", 8200)
PROXIED = Endpoint("https://a.example.com/sub", 8200, behind_proxy=True)
FILES = "-tls-cert-file={cert} -tls-key-file={key}"


@pytest.fixture
def choose(tmp_path):
    authority = CertificateAuthority(tmp_path)
    pair, other = authority.issue("one", hosts=("*.example.com",)), authority.issue("other")

    def run(endpoint, line):
        flags, _ = parse(SETUP.flags, line.format(cert=pair.cert, key=pair.key, other=other.key).split())
        check_flags(flags)
        return endpoint.with_flags(flags, is_new=False)

    return run


@pytest.mark.parametrize(("before", "flags", "url"), [
    (OWN, "-new-name=fd00::1 -port=9000", "https://[fd00::1]:8200"),
    (OWN, "-proxy=https://b.example.com/", "https://b.example.com"),
    (OWN, f"{FILES} -new-name=B.example.com", "https://b.example.com:8200"),
    (PROXIED, "-new-name=b.example.com", "https://b.example.com/sub"),
    (PROXIED, "-private-ca", "https://a.example.com:8200"),
    (PROXIED, FILES, "https://a.example.com:8200"),
])  # fmt: skip
def test_the_flags_choose_the_address(choose, before, flags, url):
    after = choose(before, flags)
    assert after.url == url
    assert Endpoint.from_metadata(url, after.metadata, 9999) == after


@pytest.mark.parametrize(("flags", "message"), [
    ("-tls-cert-file={cert}", "set together"),
    ("-tls-cert-file={cert} -tls-key-file={other}", "is not the key"),
    ("-tls-cert-file={key} -tls-key-file={key}", "no PEM certificate"),
    ("-tls-cert-file={cert} -tls-key-file={cert}", "no PEM private key"),
    ("-tls-cert-file={cert}.missing -tls-key-file={key}", "not found"),
    (f"{FILES} -new-name=a.b.example.com", "but not for a.b.example.com"),
    ("-proxy=http://a.example.com", "HTTPS URL"),
    ("-proxy=https://a.example.com -private-ca", "only one"),
    ("-proxy=https://a.example.com -new-name=b", "omit -new-name"),
    ("-login-listener", "need -proxy"),
    *((f"-proxy=https://a.example.com -proxy-container={address}", "prefix length") for address in (
        "172.30.0.2", "172.30.0.1/24", "172.30.0.0/24", "8.8.8.8/24", "10.0.0.2/0", "caddy"
    )),
    ("-new-name=a..lan", "must be a host name"),
])  # fmt: skip
def test_unusable_flags_are_explained(choose, flags, message):
    with pytest.raises(CommandError, match=message):
        choose(OWN, flags)


@pytest.mark.parametrize(("flags", "warning"), [
    (f"{FILES} -new-name=a.example.com", "fullchain.pem"), ("-proxy=https://a.example.com/ui/", "contains /ui/"),
])  # fmt: skip
def test_doubtful_flags_cause_a_warning(choose, capsys, flags, warning):
    assert choose(OWN, flags).host == "a.example.com"
    assert warning in capsys.readouterr().err


def test_every_switch_keeps_other_settings_and_only_a_proxy_is_trusted(tmp_path):
    site = Site(tmp_path, tmp_path, False, ("vault.lan",), 8200)
    external = Endpoint("https://c.example.com:8300", 8300, CertificateFiles('/a "b"/${c}.crt', "/ä\\1.key"))
    for old, new in itertools.permutations((OWN, PROXIED, external), 2):
        text = configuration.render(site, old)
        site.config_file.write_text(text.replace('"tcp" {\n', '"tcp" {\n  max_request_size = 12345\n'))
        site.config_file.write_text(configuration.with_endpoint(site, new))
        assert Endpoint.from_config(site) == new
        (listener,) = load_config(site).listeners
        assert listener.max_request_size == 12345
        assert (
            bool(listener.x_forwarded_for_authorized_addrs) == listener.address.startswith("127.") == (new is PROXIED)
        )
        assert listener.response_headers(200) == ({} if new is PROXIED else {"Strict-Transport-Security": ""})


def test_the_proxys_listeners_follow_the_flags_and_survive_a_restore(choose, tmp_path):
    port = free_port() - 2
    site, proxy = Site(tmp_path, tmp_path, False, ("vault.lan",), port), "-proxy=https://a.example.com"
    full, login = (
        (f"172.30.0.1:{port}", "default", "172.30.0.2/32"),
        (f"172.30.0.1:{port + 2}", "login", "172.30.0.2/32"),
    )
    endpoint = choose(OWN._replace(port=port), f"{proxy} -proxy-container=172.30.0.2/24")
    site.config_file.write_text(configuration.render(site, endpoint))
    for flags, expected in (
        (f"{proxy} -login-listener", [full, login]),
        ("-proxy=https://b.example.com", [full, login]),
        (f"{proxy} -proxy-container=", [(f"127.0.0.1:{port + 2}", "login", "127.0.0.1/32")]),
        (f"{proxy} -proxy-container=172.30.0.2/24 -login-listener=false", [full]),
        ("-private-ca", []),
    ):
        assert Endpoint.from_config(site) == endpoint == Endpoint.from_metadata(endpoint.url, endpoint.metadata, 1)
        endpoint = choose(endpoint, flags)
        site.config_file.write_text(configuration.with_endpoint(site, endpoint))
        further = load_config(site).listeners[1:]
        assert [
            (each.address, each.role, *map(str, each.x_forwarded_for_authorized_addrs)) for each in further
        ] == expected


def test_a_login_listener_needs_its_port(choose):
    with socket.create_server(("127.0.0.1", 0)) as other, pytest.raises(CommandError, match="not available"):
        choose(OWN._replace(port=other.getsockname()[1] - 2), "-proxy=https://a.example.com -login-listener")


def test_a_switch_keeps_the_owners_response_headers(tmp_path):
    site = Site(tmp_path, tmp_path, False, ("vault.lan",), 8200)
    headers = '"tcp" {\n  custom_response_headers {\n    default = { A = "b" }\n  }\n'
    site.config_file.write_text(configuration.render(site, PROXIED).replace('"tcp" {\n', headers))
    site.config_file.write_text(configuration.with_endpoint(site, OWN))
    assert load_config(site).listeners[0].response_headers(200) == {"A": "b"}


def test_a_switch_to_a_proxy_removes_the_hsts_setting_of_an_earlier_release(tmp_path):
    site = Site(tmp_path, tmp_path, False, ("vault.lan",), 8200)
    site.config_file.write_text(configuration.render(site, OWN).replace('Security" = ""', 'Security" = "max-age=0"'))
    assert "max-age=0" in site.config_file.read_text()
    assert "max-age=0" not in configuration.with_endpoint(site, PROXIED)


def test_hsts_stays_on_port_443(tmp_path):
    site = Site(tmp_path, tmp_path, False, ("vault.lan",), 8200)
    assert "Strict-Transport-Security" not in configuration.render(site, Endpoint("https://vault.lan", 443))


@pytest.mark.parametrize(("endpoint", "before", "after", "message"), [
    (OWN, '"tcp" {', '"tcp" {\n  tls_require_and_verify_client_cert = true', "cannot require client certificates"),
    (PROXIED, "x_forwarded_for", "# x_forwarded_for", "would have the proxy's address"),
])  # fmt: skip
def test_a_proxy_does_not_drop_restrictions(tmp_path, endpoint, before, after, message):
    site = Site(tmp_path, tmp_path, False, ("vault.lan",), 8200)
    flags, _ = parse(SETUP.flags, ["-proxy=https://b.example.com"])
    site.config_file.write_text(configuration.render(site, endpoint))
    assert address_change.plan_change(site, endpoint, flags)
    site.config_file.write_text(site.config_file.read_text().replace(before, after))
    with pytest.raises(CommandError, match=message):
        address_change.plan_change(site, endpoint, flags)


def test_a_restore_uses_only_a_certificate_for_its_address_at_an_absolute_path(tmp_path, monkeypatch):
    def restored(endpoint):
        return address_change.plan_restore(SavedAddress(endpoint, (), True), parse(SETUP.flags, [])[0]).new

    pair = CertificateAuthority(tmp_path).issue("mail", hosts=("mail.lan",))
    monkeypatch.chdir(pair.cert.parent)
    mail = Endpoint("https://mail.lan:8200", 8200, CertificateFiles(str(pair.cert), str(pair.key)))
    assert restored(mail) == mail
    assert restored(mail._replace(url=OWN.url)) == OWN
    assert restored(mail._replace(certificate=CertificateFiles(pair.cert.name, pair.key.name))).uses_own_ca
