"""Keys of the type RSA-PSS, which the library loads as ordinary RSA keys."""

import asyncio
import subprocess

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database.certificates import check_config
from caveau.tests.support.tools import find
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

REJECTED = "type RSA-PSS are not supported"


class Owner:
    """A key from OpenSSL, with a CSR and a CA certificate that both have PSS signatures."""

    def __init__(self, folder, algorithm):
        self.folder = folder
        self.key = self.openssl("genpkey", "-algorithm", algorithm, "-pkeyopt", "rsa_keygen_bits:2048")
        (folder / "key.pem").write_text(self.key)
        request = "req", "-new", "-key", "key.pem", "-subj", "/CN=a.example.com", "-sigopt", "rsa_padding_mode:pss"
        self.csr = self.openssl(*request)
        self.certificate = self.openssl(*request, "-x509", "-days", "36500")
        (folder / "ca.pem").write_text(self.certificate)
        (folder / "extensions").write_text("basicConstraints=critical,CA:TRUE\n")
        key = load_pem_private_key(self.key.encode(), None)
        self.plain_key = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()).decode()

    def openssl(self, *words, text=""):
        command = [find("openssl"), *words]
        return subprocess.run(command, cwd=self.folder, input=text, capture_output=True, text=True, check=True).stdout

    def requests(self):
        return [
            *((path, {"csr": self.csr}) for path in ("sign/all", "sign-verbatim", "root/sign-intermediate")),
            ("root/sign-self-issued", {"certificate": self.certificate}),
            ("keys/import", {"pem_bundle": self.key}),
            ("config/ca", {"pem_bundle": self.key + self.certificate}),
            ("config/ca", {"pem_bundle": self.plain_key + self.certificate}),
        ]


@pytest.fixture(scope="module")
def pss(tmp_path_factory):
    return Owner(tmp_path_factory.mktemp("pss"), "RSA-PSS")


@pytest.fixture(scope="module")
def ordinary(tmp_path_factory):
    return Owner(tmp_path_factory.mktemp("ordinary"), "RSA")


async def test_a_pss_key_is_rejected_wherever_an_ordinary_key_with_pss_signatures_is_accepted(ca, pss, ordinary):
    await ca.post("roles/all", allow_any_name=True, key_type="any")
    for path, body in pss.requests():
        with pytest.raises(InvalidRequest, match=REJECTED):
            await ca.post(path, **body)
    for path, body in ordinary.requests():
        assert await ca.post(path, **body)


async def test_a_pss_root_completes_a_chain_but_never_gets_its_key(pki, pss):
    csr = (await pki.post("intermediate/generate/internal", common_name="Sub", key_type="ec"))["csr"]
    options = "-CA", "ca.pem", "-CAkey", "key.pem", "-days", "36500", "-extfile", "extensions"
    signed = await asyncio.to_thread(pss.openssl, "x509", "-req", *options, text=csr)
    await pki.post("intermediate/set-signed", certificate=signed + pss.certificate)
    assert (await pki.get("cert/ca_chain"))["ca_chain"].split() == (signed + pss.certificate).split()
    with pytest.raises(InvalidRequest, match=REJECTED):
        await pki.post("keys/import", pem_bundle=pss.plain_key)


async def test_a_database_role_gets_no_pss_ca(pss):
    config = {"key_type": "ec", "common_name_template": "a", "ca_cert": pss.certificate}
    with pytest.raises(InvalidRequest, match=REJECTED):
        await check_config(config | {"ca_private_key": pss.plain_key})
