"""Roles with CEL programs."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.engines.pki.cel.schema import SCHEMA
from caveau.framework.toolkit.cel.evaluator import Evaluator
from caveau.tests.support.tools import needs_cel
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from .conftest import certificate

pytestmark = needs_cel

KEY = ec.generate_private_key(ec.SECP256R1())
CN = "Subject: PKIX.Name{CommonName: 'a.example'}"


@pytest.fixture(scope="module")
def programs():
    """One evaluator process that all tests share."""
    programs = Evaluator(SCHEMA)
    yield programs
    programs.close()


@pytest.fixture
def decide(ca, programs):
    """Return a function that writes a role with the given CEL expression and requests a certificate from it."""
    ca.engine.programs = programs

    async def decide(expression, path="issue", *, variables=(), **request):
        program = {"expression": expression, "variables": [{"name": n, "expression": e} for n, e in variables]}
        await ca.post("cel/roles/r", cel_program=program)
        return await ca("update", f"cel/{path}/r", request)

    return decide


def output(template, extra_fields=""):
    return f"ValidationOutput{{template: CertTemplate{{{template}}}, key_type: 'ec'{extra_fields}}}"


def request(*names, common_name="a.example"):
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])
    named = x509.SubjectAlternativeName([x509.DNSName(name) for name in names])
    csr = x509.CertificateSigningRequestBuilder(subject).add_extension(named, False).sign(KEY, hashes.SHA256())
    return csr.public_bytes(Encoding.PEM).decode()


async def test_a_program_decides_what_is_issued(ca, clock, decide):
    variables = [
        ("allowed", "has(request.common_name) && request.common_name.endsWith('.example')"),
        ("cert", "CertTemplate{Subject: PKIX.Name{CommonName: request.common_name}, DNSNames: [request.common_name],"
                 " NotBefore: now, NotAfter: now + duration(request.ttl)}"),
        ("out", "ValidationOutput{template: cert, key_type: 'ec', key_bits: 384u, warnings: ['short']}"),
        ("err", "'only names below example'  // shown to the client"),
    ]  # fmt: skip
    response = await decide("allowed ? out : err", variables=variables, common_name="a.example", ttl="1h")
    cert = certificate(response.data)
    assert cert.subject.rfc4514_string() == "CN=a.example"
    assert cert.not_valid_after_utc.timestamp() == int(clock.time()) + 3600
    assert cert.public_key().key_size == 384
    assert response.warnings == ["short"]
    for refused in ({"common_name": "a.com"}, {}):
        with pytest.raises(InvalidRequest, match="only names below example"):
            await ca("update", "cel/issue/r", refused)


async def test_the_mount_limits_how_long_certificates_last(ca, decide):
    ca.engine.context.system.max_ttl = lambda: 86400
    response = await decide(output(f"{CN}, NotAfter: now + duration('9000h')"))
    assert response.data["expiration"] == int(ca.clock.time()) + 86400
    assert "the certificate expires earlier" in response.warnings[0]


async def test_template_fields(decide):
    issued = certificate((await decide(output(
        f"{CN}, KeyUsage: KeyUsage.KeyUsageDigitalSignature + KeyUsage.KeyUsageKeyAgreement, ExtKeyUsage:"
        " [ExtKeyUsage.ExtKeyUsageServerAuth], IPAddresses: [net.IP{IP: b'\\012\\000\\000\\001'}], URIs: [url.URL{"
        "Scheme: 'spiffe', Host: 'a', Path: '/b'}], EmailAddresses: ['me@a.example'], BasicConstraintsValid: true,"
        " IsCA: true, MaxPathLenZero: true, PermittedDNSDomains: ['a.example'], PermittedDNSDomainsCritical: true,"
        " Policies: [OID{arc: [1u, 2u, 3u]}], ExtraExtensions: [PKIX.Extension{Id: [1, 2, 4], Value: b'\\005\\000'}]"
    ))).data)  # fmt: skip
    extensions = {type(item.value): item.value for item in issued.extensions}
    usage = extensions[x509.KeyUsage]
    assert (usage.digital_signature, usage.key_agreement, usage.key_encipherment) == (True, True, False)
    assert [item.dotted_string for item in extensions[x509.ExtendedKeyUsage]] == ["1.3.6.1.5.5.7.3.1"]
    assert {str(item.value) for item in extensions[x509.SubjectAlternativeName]} == {
        "10.0.0.1", "spiffe://a/b", "me@a.example",
    }  # fmt: skip
    assert extensions[x509.BasicConstraints] == x509.BasicConstraints(True, 0)
    assert extensions[x509.NameConstraints].permitted_subtrees == [x509.DNSName("a.example")]
    assert extensions[x509.CertificatePolicies][0].policy_identifier.dotted_string == "1.2.3"
    assert extensions[x509.UnrecognizedExtension].value == b"\5\0"


async def test_a_program_sees_the_signing_request(decide):
    program = output("Subject: PKIX.Name{CommonName: parsed_csr.Subject.CommonName}, DNSNames: parsed_csr.DNSNames")
    signed = certificate((await decide(program, "sign", csr=request("b.example", "c.example"))).data)
    assert signed.public_key() == KEY.public_key()
    names = signed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["b.example", "c.example"]
    size = "size(parsed_csr.RawSubjectPublicKeyInfo) == 91 ? 'whole' : 'cut'"
    with pytest.raises(InvalidRequest, match="whole"):
        await decide(size, "sign", csr=request("b.example"))


@pytest.mark.parametrize(
    ("program", "problem"),
    [
        ("true", "request denied"),
        ("42", "must return a ValidationOutput"),
        ("ValidationOutput{}", "with a template"),
        ("request.missing", 'not found in map : "missing"'),
        (output(f"{CN}, NotAfter: now - duration('1h')"), "would already be expired"),
        (output(f"{CN}, IPAddresses: [net.IP{{IP: b'1'}}]"), "invalid IP address: expected 4 bytes"),
        (output(f"{CN}, ExtKeyUsage: [99]"), "unknown ExtKeyUsage"),
        (output(f"{CN}, ExtraExtensions: [PKIX.Extension{{Id: [2, 5, 29, 19]}}]"), "without basic constraints"),
        (output(CN, ", issuer_ref: 'none'"), "unable to find PKI issuer"),
        ("1 +", "Syntax error"),
        ("ValidationOutput{template: 1}", "expected type of field 'template'"),
        (output(f"{CN}, InhibitAnyPolicy: 1"), "undefined field"),
        ("'x'", "zero byte"),
        ("'" + "x" * 70_000 + "'", "at most 64 KiB"),
    ],
    ids=range(14),
)
async def test_programs_that_issue_nothing(ca, decide, program, problem):
    name = "a\0b" if problem == "zero byte" else "a"
    with pytest.raises(InvalidRequest, match=problem):
        await decide(program, common_name=name)


async def test_roles(ca, decide):
    with pytest.raises(NotFound):
        await ca("list", "cel/roles")
    for program, problem in (
        ({}, "missing required field"), ({"variables": []}, "expression cannot be empty"),
        ({"expression": "true", "variables": 1}, "must be a list"),
        ({"expression": "true", "variables": [{"name": "request", "expression": "1"}]}, "a valid, unreserved name"),
        ({"expression": "true", "variables": [{"name": "a"}]}, "variable a .* needs an expression"),
        ({"expression": "a", "variables": [{"name": "b", "expression": "1"}]}, "undeclared reference to 'a'"),
    ):  # fmt: skip
        with pytest.raises(InvalidRequest, match=problem):
            await ca.post("cel/roles/r", cel_program=program)
    program = {"expression": "a", "variables": [{"name": "a", "expression": "true"}]}
    assert await ca.post("cel/roles/r", cel_program=program) == {"name": "r", "cel_program": program}
    await ca("patch", "cel/roles/r", cel_program={"expression": "!a"})
    assert (await ca.get("cel/roles/r"))["cel_program"] == {**program, "expression": "!a"}
    assert (await ca("list", "cel/roles")).data == {"keys": ["r"]}
    await ca("delete", "cel/roles/r")
    with pytest.raises(InvalidRequest, match="CEL role not found"):
        await ca("update", "cel/issue/r")


async def test_resource_limits(ca, decide):
    doubled = [(f"v{number + 1}", f"v{number} + v{number}") for number in range(12)]
    with pytest.raises(InvalidRequest, match="more than 1 MiB"):
        await decide("v12", variables=[("v0", "'" + "x" * 1000 + "'"), *doubled])
    with pytest.raises(InvalidRequest, match="recursion limit"):
        await decide("a", variables=[("a", "1")] * 40)
    with pytest.raises(InvalidRequest, match=r"takes too long|budget exceeded"):
        await decide("request.l.map(a, request.l.map(b, a + b)).size() > 1", l=list(range(3000)))
    with pytest.raises(InvalidRequest, match="still works"):
        await decide("'still works'")
