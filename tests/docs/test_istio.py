"""The manual's role for Istio signs the three kinds of request that a mesh sends, and no others."""

import re
import shlex
from pathlib import Path

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.harness import Server
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

ISTIOD = "istiod.istio-system.svc"
WORKLOAD = x509.UniformResourceIdentifier("spiffe://cluster.local/ns/shop/sa/web")
ISTIOD_ID = x509.UniformResourceIdentifier("spiffe://cluster.local/ns/istio-system/sa/istiod-service-account")
PAGE = (Path(__file__).parents[2] / "docs" / "pki.md").read_text()


@pytest.fixture
async def sign():
    server = await Server().start()
    command = re.search(r"caveau write mesh/roles/istio (.*?) >/dev/null", PAGE, re.S)[1].replace("\\\n>", "")
    await server.call("update", "sys/mounts/mesh", {"type": "pki"})
    await server.call("update", "mesh/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    await server.call("update", "mesh/roles/istio", dict(word.split("=") for word in shlex.split(command)))

    async def sign(common_name, names):
        """Send cert-manager's request, and return the names in the certificate."""
        subject = x509.Name.from_rfc4514_string(common_name and f"CN={common_name}")
        builder = x509.CertificateSigningRequestBuilder(subject)
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=not common_name)
        request = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
        body = {"csr": request.public_bytes(serialization.Encoding.PEM).decode(), "ttl": "1h0m0s"}
        response = await server.call("update", "mesh/sign/istio", body | {"exclude_cn_from_sans": "true"})
        certificate = x509.load_pem_x509_certificate(response.data["certificate"].encode())
        return set(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)

    yield sign
    await server.seal()


async def test_the_role_signs_for_workloads_istiod_and_istio_csr(sign):
    for common_name, names in (
        ("", [WORKLOAD]),
        (ISTIOD, [x509.DNSName(ISTIOD), ISTIOD_ID]),
        ("", [x509.DNSName("cert-manager-istio-csr.cert-manager.svc")]),
    ):
        assert await sign(common_name, names) == set(names)
    for name in (x509.DNSName("example.com"), x509.UniformResourceIdentifier("spiffe://other/ns/shop/sa/web")):
        with pytest.raises(InvalidRequest):
            await sign("", [name])
