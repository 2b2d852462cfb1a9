"""After a restart or a login, each call of ``pkiCert`` gets its own certificate back, unless that is revoked."""

import textwrap

import pytest
from caveau.agent.load import load
from caveau.agent.run import create_client
from caveau.agent.sources import Key, Sources
from caveau.cli.http.client import ClientError
from cryptography import x509

from .test_rendering import make_config


class Template:
    """Renders the certificates and keys of several calls to one file."""

    def __init__(self, caveau, home):
        text = make_config(caveau, home, 'contents = "a"\ndestination = "$HOME/app"')
        self.settings = load([str(home.write("agent.hcl", text.replace("$HOME", str(home.directory))))])
        self.caveau, self.file, self.now = caveau, home.directory / "app", 0.0
        self.restart()

    def restart(self):
        client = create_client(self.settings.vault, "")
        self.sources = Sources(client, self.settings.template_config, clock=lambda: self.now)
        self.sources.set_token(self.caveau.token)

    def render(self, *paths):
        list(self.sources.refresh(lambda _, error: pytest.fail(str(error))))
        values = []
        for path, _, names in (path.partition(" ") for path in paths):
            key = Key("pkiCert", path, (("common_name", "node"), ("alt_names", names)))
            values.append(self.sources.get(key, str(self.file)).fields)
        self.file.write_text("".join(value["Cert"] + value["Key"] for value in values))
        return [value["Cert"] for value in values]

    def fields(self, path="a/issue/web", **params):
        key = Key("pkiCert", path, (("common_name", "node"), *params.items()))
        return self.sources.get(key, str(self.file)).fields["Data"].fields

    def revoke(self, pem):
        serial = x509.load_pem_x509_certificate(pem.encode()).serial_number
        self.caveau.write("a/revoke", {"serial_number": serial.to_bytes((serial.bit_length() + 7) // 8).hex(":")})


@pytest.fixture
def template(caveau, home):
    for mount in "ab":  # Their CAs have the same name.
        caveau.write(f"sys/mounts/{mount}", {"type": "pki"})
        caveau.write(f"{mount}/root/generate/internal", {"common_name": "ca", "key_type": "ec", "issuer_name": "one"})
        for role, setting in (("web", "server_flag"), ("unstored", "no_store"), ("leased", "generate_lease")):
            caveau.write(
                f"{mount}/roles/{role}", {"allow_any_name": True, "key_type": "ec", "ttl": "1h", setting: True}
            )
    caveau.write("a/root/generate/internal", {"common_name": "ca", "key_type": "ec", "issuer_name": "two"})
    return Template(caveau, home)


@pytest.mark.parametrize(
    "calls",
    [
        ("a/issue/web", "b/issue/web"),
        ("a/issue/unstored", "b/issue/unstored"),
        ("a/issuer/one/issue/web", "a/issuer/two/issue/web"),
        ("a/issue/web", "a/issue/web other"),
    ],
)
def test_each_call_keeps_its_own_certificate_over_a_restart(template, calls):
    first = template.render(*calls)
    template.restart()
    assert template.render(*calls) == first


def test_certificates_that_cannot_be_told_apart_are_replaced_only_by_a_restart(template):
    calls = "a/issue/web", "a/issue/unstored"
    first = template.render(*calls)
    template.sources.set_token(template.caveau.token)
    assert template.render(*calls) == first
    template.restart()
    assert template.render(*calls)[0] not in first


def test_a_leased_certificate_is_replaced_at_a_login(template):
    first = template.render("a/issue/leased")
    template.sources.set_token(template.caveau.token)
    assert template.render("a/issue/leased") != first


def test_a_revoked_certificate_is_not_taken_back(template):
    first = template.render("a/issue/web")
    template.revoke(*first)
    template.restart()
    assert template.render("a/issue/web") != first


def test_a_restored_certificate_is_replaced_once_it_is_revoked(template):
    first = template.render("a/issue/leased")
    template.restart()
    for template.now in (0, 400):
        assert template.render("a/issue/leased") == first
    template.revoke(*first)  # as when the token of the previous agent expires
    template.now = 800
    assert template.render("a/issue/leased") != first


def test_a_login_keeps_the_certificate_whatever_its_file_has(template):
    first = template.fields()
    template.sources.set_token(template.caveau.token)
    assert template.fields() == first
    template.revoke(first["Cert"])
    template.sources.set_token(template.caveau.token)
    assert template.fields()["Cert"] != first["Cert"]


def add_intermediate(caveau):
    """Let ``b`` issue with an intermediate CA that has two roots, because the root of ``a`` was renewed."""
    csr = caveau.write("b/intermediate/generate/internal", {"common_name": "int", "key_type": "ec"})["data"]["csr"]
    signed = caveau.write("a/root/sign-intermediate", {"csr": csr, "ttl": "10h", "format": "pem_bundle"})["data"]
    renewed = caveau.write("a/root/renew", {"not_after": "2100-01-01T00:00:00Z"})["data"]["certificate"]
    imported = caveau.write("b/intermediate/set-signed", {"certificate": f"{signed['certificate']}\n{renewed}"})["data"]
    issuer = next(issuer for issuer, key in imported["mapping"].items() if key)
    caveau.write("b/config/issuers", {"default": issuer})


@pytest.mark.parametrize(
    ("params", "length"),
    [
        ({}, 3),
        ({"format": "pem_bundle"}, 3),
        ({"remove_roots_from_chain": "true"}, 1),
        ({"private_key_format": "pkcs8"}, 3),
    ],
)
def test_a_restart_renders_what_the_server_gave_from_only_the_certificate_and_key(template, params, length):
    add_intermediate(template.caveau)
    first = template.fields("b/issue/web", **params)
    assert len(first["CAChain"]) == length
    template.file.write_text(first["Cert"] + first["Key"])
    template.restart()
    assert template.fields("b/issue/web", **params) == first


def test_a_key_that_was_indented_again_and_again_is_repaired(template):
    first = template.fields(private_key_format="pkcs8")
    header, _, rest = first["Key"].partition("\n")
    template.file.write_text(textwrap.indent(f"{first['Cert']}{header}\n{textwrap.indent(rest, '    ')}", "  "))
    template.restart()
    assert template.fields(private_key_format="pkcs8") == first


@pytest.mark.parametrize("has_ca", [True, False])
def test_after_a_renewal_of_the_ca_the_rendered_one_is_preferred_and_then_the_default(template, has_ca):
    first = template.fields()
    template.file.write_text(first["Cert"] + first["Key"] + first["CA"] * has_ca)
    renewed = template.caveau.write("a/root/renew", {"not_after": "2100-01-01T00:00:00Z"})["data"]
    template.caveau.write("a/config/issuers", {"default": renewed["issuer_id"]})
    template.restart()
    second = template.fields()
    assert second["Cert"] == first["Cert"]
    assert second["CA"].strip() == (first["CA"] if has_ca else renewed["certificate"]).strip()


def test_a_certificate_whose_issuer_was_deleted_is_replaced_by_a_restart(template):
    first = template.render("a/issue/web")
    template.caveau.client.delete("a/issuer/one")
    template.caveau.write("a/config/issuers", {"default": "two"})
    template.restart()
    assert template.render("a/issue/web") != first


def test_a_mount_without_issuer_routes_keeps_the_rendered_cas_that_verify_the_certificate(template):
    first, namesake = template.fields(), template.fields("b/issue/web")["CA"]
    template.file.write_text(namesake + first["Cert"] + first["CA"] + first["Key"])
    template.restart()
    with template.caveau.failing(404, "a/issuer*"):
        assert template.fields() == first


def test_nothing_is_rendered_without_the_chain_while_the_server_fails(template):
    first = template.fields()
    template.file.write_text(first["Cert"] + first["Key"])
    template.restart()
    with template.caveau.failing(503, "a/issuer*"), pytest.raises(ClientError):
        template.fields()
    assert template.fields() == first


@pytest.mark.parametrize(
    "edit", [{}, {"alt_names": "Bücher.test,b.test"}, {"alt_names": ""}, {"ip_sans": "192.0.2.1"}], ids=str
)
def test_a_restart_replaces_the_certificate_only_if_its_names_were_edited(template, edit):
    names = {"alt_names": "Bücher.test", "ip_sans": "2001:DB8:0::1"}
    first = template.fields(**names)
    template.file.write_text(first["Cert"] + first["Key"])
    template.restart()
    assert (template.fields(**names | edit)["Cert"] != first["Cert"]) == bool(edit)


def test_a_certificate_is_replaced_once_if_another_mount_revokes_its_ca(template):
    caveau = template.caveau
    caveau.write("sys/mounts/sub", {"type": "pki"})
    csr = caveau.write("sub/intermediate/generate/internal", {"common_name": "sub", "key_type": "ec"})["data"]["csr"]
    signed = caveau.write("a/root/sign-intermediate", {"csr": csr, "common_name": "sub", "ttl": "24h"})["data"]
    caveau.write("sub/intermediate/set-signed", {"certificate": signed["certificate"]})
    caveau.write("sub/roles/web", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    first = template.render("sub/issue/web")
    template.now = 400
    assert template.render("sub/issue/web") == first
    template.revoke(signed["certificate"])
    caveau.write("sub/root/generate/internal", {"common_name": "new", "key_type": "ec", "issuer_name": "new"})
    caveau.write("sub/config/issuers", {"default": "new"})
    template.now = 800
    second = template.render("sub/issue/web")
    template.now = 1200
    assert template.render("sub/issue/web") == second != first
