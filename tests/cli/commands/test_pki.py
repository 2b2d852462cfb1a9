"""``caveau pki`` compared with ``bao pki``, on the same mounts of a real server."""

import json
import subprocess
from collections.abc import Callable, Iterable

import hvac
import pytest
from caveau.tests.support.peers import Server, caveau_server
from cryptography import x509

from ..conftest import Runner

pytestmark = pytest.mark.peer


@pytest.fixture(scope="module")
def mounts(server: Server) -> hvac.Client:
    """A root at ``above/``, an intermediate called ``web`` and another root at ``below/``, and roles."""
    client = hvac.Client(url=server.address, token=server.token)

    def write(path: str, **data: object) -> dict[str, str]:
        return (client.write_data(path, data=data) or {}).get("data") or {}

    for mount in ("above", "below"):
        client.sys.enable_secrets_engine("pki", path=mount, config={"max_lease_ttl": "87600h"})
    write("above/root/generate/internal", common_name="Above", ttl="80000h", issuer_name="top", key_type="ec")
    write("below/root/generate/internal", common_name="Other", ttl="300h", issuer_name="other", key_type="ec")
    request = write("below/intermediate/generate/internal", common_name="Web", key_type="ec")
    signed = write("above/root/sign-intermediate", csr=request["csr"], common_name="Web", ttl="9000h")
    imported = write("below/intermediate/set-signed", certificate="\n".join(signed["ca_chain"]))
    for id_ in imported["imported_issuers"]:
        issuer = client.read(f"below/issuer/{id_}")["data"]
        write(f"below/issuer/{id_}", issuer_name="web" if issuer["key_id"] else "copy")
    write(
        "above/roles/loose", allow_localhost=True, allow_glob_domains=True, allowed_domains="*.example", key_type="ec"
    )
    write("above/roles/strict", allow_localhost=False, no_store=True)
    write("above/issue/loose", common_name="a.example")
    write("below/config/acme", allowed_roles="*")
    write("above/config/auto-tidy", enabled=True, tidy_cert_store=True, interval_duration="72h")
    return client


def run_both(caveau: Runner, bao: Runner, *argv: str) -> tuple[object, object]:
    """Run a ``pki`` subcommand with both CLIs, and return the exit code and parsed JSON of each."""
    results = [run("pki", argv[0], "-format=json", *argv[1:]) for run in (caveau, bao)]
    return tuple((result.code, json.loads(result.out)) for result in results)  # type: ignore[return-value]


@pytest.mark.usefixtures("at_server", "mounts")
class TestComparedWithBao:
    @pytest.mark.parametrize("issuer", ["above/issuer/top", "below/issuer/other", "/below/issuer/web/json"])
    @pytest.mark.parametrize("issued", ["below/issuer/web", "above/issuer/default"])
    def test_verify_sign(self, caveau: Runner, bao: Runner, issuer: str, issued: str) -> None:
        ours, theirs = run_both(caveau, bao, "verify-sign", issuer, issued)
        assert ours == theirs

    @pytest.mark.parametrize(
        "arguments",
        [
            ["above/issuer/top"], ["above/issuer/top", "below"], ["-use_names", "above/issuer/top", "/below/"],
            ["-path_match", "above/issuer/top", "below/issuer/web", "below/issuer/other"],
            ["-key_id_match=false", "-subject_match=false", "-direct_sign=false", "-indirect_sign=false",
             "below/issuer/other", "above"],
        ],
    )  # fmt: skip
    def test_list_intermediates(self, caveau: Runner, bao: Runner, arguments: list[str]) -> None:
        ours, theirs = run_both(caveau, bao, "list-intermediates", *arguments)
        assert ours == theirs

    @pytest.mark.parametrize("mount", ["above", "/below/"])
    def test_health_check(self, caveau: Runner, bao: Runner, mount: str) -> None:
        """The messages differ, but the findings must be the same."""
        (code, ours), (theirs_code, theirs) = run_both(caveau, bao, "health-check", mount)
        assert code == theirs_code == 4
        for report in (ours, theirs):
            for findings in report.values():
                assert all(finding.pop("message") for finding in findings)
                findings.sort(key=lambda finding: finding["endpoint"])
        assert ours == theirs

    def test_health_check_with_insufficient_permissions(
        self, caveau: Runner, monkeypatch: pytest.MonkeyPatch, mounts: hvac.Client
    ) -> None:
        token = mounts.auth.token.create(policies=["default"])["auth"]["client_token"]
        monkeypatch.setenv("VAULT_TOKEN", token)
        result = caveau("pki", "health-check", "-format=json", "above")
        assert result.code == 6
        report = json.loads(result.out)
        assert report["ca_validity_period"][0]["status"] == "ok"  # this endpoint is unauthenticated
        assert report["too_many_certs"][0]["status"] == "insufficient_permissions"
        assert caveau("pki", "health-check", "-return-indicator=critical", "above").code == 6

    def test_settings_of_checks(self, caveau: Runner, tmp_path) -> None:
        file = tmp_path / "checks.json"
        arguments = ("pki", "health-check", "-default-disabled", f"-health-config={file}", "above")
        file.write_text('{"too_many_certs": {"enabled": true, "count_warning": 1}}')
        result = caveau(*arguments)
        assert (result.code, result.out.splitlines()[:2]) == (3, ["too_many_certs", "--------------"])
        for wrong in ("{", "[]", '{"x": {}}', '{"too_many_certs": {"x": 1}}'):
            file.write_text(wrong)
            assert caveau(*arguments).code == 1

    def test_a_new_intermediate(self, caveau: Runner, bao: Runner) -> None:
        """``issue`` creates the same certificate as ``bao`` does, and ``reissue`` creates an equivalent one."""
        options = ("common_name=New", "ou=a,b", "alt_names=n.example", "ttl=100h", "key_type=ec", "max_path_length=1")
        issuers = []
        for run, name in ((caveau, "by-caveau"), (bao, "by-bao")):
            result = run(
                "pki", "issue", f"-issuer_name={name}", "-format=json", "/above/issuer/top", "/below/", *options
            )
            assert result.code == 0
            issuers.append(json.loads(result.out)["data"])
        assert issuers[0]["issuer_name"] == "by-caveau"
        assert issuers[0].keys() == issuers[1].keys()
        result = caveau("pki", "reissue", "-format=json", "above/issuer/top", "below/issuer/by-bao", "below")
        issuers.append(json.loads(result.out)["data"])
        assert len({issuer["key_id"] for issuer in issuers}) == 3
        texts = [_text(issuer["certificate"]) for issuer in issuers]
        assert texts[0] == texts[1] == texts[2]
        assert "pathlen:1" in texts[0]

    @pytest.mark.parametrize(
        ("arguments", "cause"),
        [
            (["verify-sign", "a"], "expected 2, got 1"),
            (["verify-sign", "above/issuer/none", "above/issuer/top"], "Failed to read issuer above/issuer/none"),
            (["verify-sign", "sys/mounts", "above/issuer/top"], "not an issuer path"),
            (["list-intermediates"], "got nothing"),
            (["issue", "above/issuer/top", "below"], "at least one K=V"),
            (["issue", "above", "below", "common_name=x"], "not an issuer path"),
            (["issue", "above/issuer/top", "none", "common_name=x"], "Error generating a key and a CSR at none"),
            (["issue", "above/issuer/top", "below", "x"], "must be key=value"),
            (["reissue", "above/issuer/top", "below/issuer/none", "below"], "Error reading the template"),
            (["health-check"], "path of a pki mount"),
            (["health-check", "secret"], "secret is not a PKI mount"),
            (["health-check", "-return-indicator=x", "above"], "use one of"),
        ],
    )
    def test_errors(self, caveau: Runner, arguments: list[str], cause: str) -> None:
        result = caveau("pki", *arguments)
        assert result.code == 1
        assert cause in result.err


def test_the_checks_are_listed_without_a_mount_and_a_server(caveau: Runner) -> None:
    title, _, listed = caveau("pki", "health-check", "-list").out.partition("\n")
    assert title.endswith(":")
    for text in (listed, caveau("pki", "health-check", "-list", "-format=json", "above").out):
        assert json.loads(text)["too_many_certs"] == {"count_critical": 250000, "count_warning": 50000}


@pytest.mark.parametrize("common", ["A", "Example Web CA"])  # the second one has no alternative names
def test_reissue_keeps_the_name_constraints(caveau: Runner, monkeypatch: pytest.MonkeyPatch, common: str) -> None:
    monkeypatch.setattr(x509.SubjectAlternativeName, "__init__", _never_empty(x509.SubjectAlternativeName.__init__))
    limits = (
        "permitted_dns_domains=example", "permitted_ip_ranges=10.0.0.0/8", "permitted_email_addresses=.example",
        "excluded_uri_domains=.example",
    )  # fmt: skip
    with caveau_server() as server:
        monkeypatch.setenv("VAULT_ADDR", server.address)
        monkeypatch.setenv("VAULT_TOKEN", server.token)
        assert caveau("secrets", "enable", "-max-lease-ttl=87600h", "pki").code == 0
        assert caveau("write", "pki/root/generate/internal", "common_name=Root", "key_type=ec", "ttl=999h").code == 0
        results = [
            caveau("pki", command, f"-issuer_name={name}", "-format=json", "pki/issuer/default", *arguments)
            for command, name, *arguments in (
                ("issue", "one", "pki", f"common_name={common}", "key_type=ec", "ttl=99h", *limits),
                ("reissue", "two", "pki/issuer/one", "pki"),
            )
        ]
        again = caveau("pki", "issue", "-issuer_name=one", "pki/issuer/default", "pki", "common_name=A")
        assert "pki already has an issuer named one" in again.err
        assert caveau("secrets", "enable", "-path=below", "pki").code == 0
        same = caveau("pki", "issue", "-issuer_name=one", "pki/issuer/one", "below", "common_name=B", "ttl=9h")
        assert same.code == 0
    first, second = (_text(json.loads(result.out)["data"]["certificate"]) for result in results)
    assert first == second
    assert "email:.example" in "".join(first)


def _never_empty(original: Callable[..., None]) -> Callable[..., None]:
    """Wrap an extension's constructor so that it rejects an empty list, as cryptography 51 does."""

    def create(self: object, values: Iterable[object]) -> None:
        listed = list(values)
        if not listed:
            raise ValueError("must be a non-empty list")
        original(self, listed)

    return create


def _text(pem: str) -> list[str]:
    """Return the ``openssl`` text form of a certificate, without its keys, signature and validity period."""
    parts = ["-certopt", "no_header,no_version,no_serial,no_sigdump,no_validity,no_pubkey"]
    result = subprocess.run(["openssl", "x509", "-noout", "-text", *parts], input=pem, capture_output=True, text=True)
    assert result.returncode == 0
    lines = result.stdout.splitlines()
    hidden = {n + 1 for n, line in enumerate(lines) if "Subject Key Identifier" in line}
    return " ".join(line.strip() for n, line in enumerate(lines) if n not in hidden)
