"""The roles of PKI and SSH."""

import ipaddress
from dataclasses import replace
from urllib.parse import urlsplit

from caveau.common.clock import rfc3339
from caveau.common.errors import CaveauError
from caveau.tests.engines.pki.acme.client import AcmeResponse, Client
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.x509.oid import NameOID

from .model import Mode, Restriction, Subject, require

_KEY = ec.generate_private_key(ec.SECP256R1())
_ACME_BASE = "https://vault.example/v1/pki"
_IN_SUBJECT = {"common_name": NameOID.COMMON_NAME, "serial_number": NameOID.SERIAL_NUMBER, "user_ids": NameOID.USER_ID}
_IN_SANS = {
    "alt_names": x509.DNSName,
    "ip_sans": lambda text: x509.IPAddress(ipaddress.ip_address(text)),
    "uri_sans": x509.UniformResourceIdentifier,
    "other_sans": lambda text: x509.OtherName(x509.ObjectIdentifier("1.2.3"), b"\x0c\x01a"),
}


def _csr(names):
    subject = [x509.NameAttribute(oid, names[name]) for name, oid in _IN_SUBJECT.items() if names.get(name)]
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name(subject))
    if sans := [build(names[name]) for name, build in _IN_SANS.items() if name in names]:
        builder = builder.add_extension(x509.SubjectAlternativeName(sans), False)
    return builder.sign(_KEY, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode()


def _pki(path, *, names_in_csr=False):
    async def send(trial, **request):
        body = {"common_name": "www.example.com"} | {
            name: rfc3339(trial.server.clock.time() + value) if name.startswith("not_") else value
            for name, value in request.items()
        }
        names = {name: body.pop(name) for name in (*_IN_SUBJECT, *_IN_SANS) if names_in_csr and name in body}
        response = await trial.post(path, body if "issue/" in path else body | {"csr": _csr(names)})
        certificate = x509.load_pem_x509_certificate(response.data["certificate"].encode())
        for name in _IN_SANS.keys() & body.keys() if "sign/" in path else ():  # It omits a name that the role forbids.
            sans = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
            require(_IN_SANS[name](body[name]) in sans, "the certificate lacks the name")
        return certificate

    return Mode(_PKI_OBJECTS, send)


async def _order(trial, common_name="www.example.com", alt_names="", ip_sans=""):
    async def transport(method, url, body):
        op, path = "read" if method == "GET" else "update", urlsplit(url).path.removeprefix("/v1/")
        try:
            response = await trial.server.call(op, path, token="", body=body)
        except CaveauError as error:
            response = error.response
        return AcmeResponse(response.status or 200, response.headers, response.body)

    await trial.post("config/cluster", {"path": _ACME_BASE})
    await trial.post("config/acme", {"enabled": True})
    client = await Client(transport, f"{_ACME_BASE}/roles/r/acme/directory").start()
    await client.register()
    order = await client.order(*filter(None, (common_name, alt_names, ip_sans)))
    require(order.status == 201, order.body.decode())


async def _is_valid_later(trial, certificate):
    require(certificate.not_valid_after_utc.timestamp() > trial.server.clock.time() + 120, "it has expired")


async def _was_valid_earlier(trial, certificate):
    require(certificate.not_valid_before_utc.timestamp() < trial.server.clock.time() - 20, "it was not valid yet")


def _in(seconds):
    return lambda trial: rfc3339(trial.server.clock.time() + seconds)


_PKI_OBJECTS = {
    "roles/r": {"key_type": "ec", "ttl": "1h", "allowed_domains": "example.com", "allow_subdomains": True},
    "root/generate/internal": {"common_name": "CA", "key_type": "ec", "ttl": "700h"},
}
_VERBATIM = {"verbatim": "sign-verbatim is documented to apply only a role's lifetimes and issuer."}
_NOT_IN_ORDER = {"ACME order": "An order has only host names and addresses. Finalizing it signs as sign/ does."}
_NEW_KEY = dict.fromkeys(("issue", "issuer's issue"), "The role chooses the key.")
_HOSTS = {
    "allowed_domains": Restriction("example.net"),
    "allow_subdomains": Restriction(False),
    "allow_localhost": Restriction(False, request={"alt_names": "localhost"}),
    "allow_bare_domains": Restriction(False, True, request={"alt_names": "example.com"}),
    "allow_glob_domains": Restriction(
        False, True, given={"allowed_domains": "example.com,a*.net"}, request={"alt_names": "a1.net"}
    ),
    "allow_wildcard_certificates": Restriction(False, request={"alt_names": "*.example.com"}),
    "allow_any_name": Restriction(False, True, request={"alt_names": "example.net"}),
    "allow_ip_sans": Restriction(False, request={"ip_sans": "192.0.2.1"}),
    "allowed_ip_sans_cidr": Restriction("198.51.100.0/24", request={"ip_sans": "192.0.2.1"}),
}
_OTHER_NAMES = {
    "allow_token_displayname": Restriction(False, True, request={"common_name": "root"}),
    "enforce_hostnames": Restriction(True, False, request={"common_name": "a b.example.com"}),
    "allowed_uri_sans": Restriction("spiffe://b", "*", request={"uri_sans": "spiffe://a"}),
    "allowed_other_sans": Restriction("1.2.3;UTF8:b", "*", request={"other_sans": "1.2.3;UTF8:a"}),
    "allowed_serial_numbers": Restriction("2", "*", request={"serial_number": "1"}),
    "allowed_user_ids": Restriction("bob", "*", request={"user_ids": "ann"}),
    "require_cn": Restriction(True, False, request={"common_name": "", "alt_names": "www.example.com"}),
    "cn_validations": Restriction("email"),
    "key_type": Restriction("ed25519", exempt=_NEW_KEY),
    "key_bits": Restriction(384, exempt=_NEW_KEY),
}
_LIFETIMES = {
    "max_ttl": Restriction(60, given={"ttl": 0}, request={"ttl": 600}, then=_is_valid_later),
    "not_after": Restriction(_in(60), request={"ttl": 600}, then=_is_valid_later),
    "not_after_bound": Restriction("forbid", request={"not_after": 600}),
    "not_before": Restriction(_in(-1), request={"not_before": -600}, then=_was_valid_earlier),
    "not_before_bound": Restriction("duration", request={"not_before": -600}),
    "not_before_duration": Restriction(1, then=_was_valid_earlier),
}


def _exempt(restrictions, modes):
    return {name: replace(each, exempt={**each.exempt, **modes}) for name, each in restrictions.items()}


PKI = Subject(
    "pki",
    {
        "issue": _pki("issue/r"),
        "issuer's issue": _pki("issuer/default/issue/r"),
        "names in parameters": _pki("sign/r"),
        "names in the CSR": _pki("sign/r", names_in_csr=True),
        "verbatim": _pki("sign-verbatim/r", names_in_csr=True),
        "ACME order": Mode(_PKI_OBJECTS, _order),
    },
    _exempt(_HOSTS, _VERBATIM) | _exempt(_OTHER_NAMES, _VERBATIM | _NOT_IN_ORDER) | _exempt(_LIFETIMES, _NOT_IN_ORDER),
    {
        "They are defaults, or content that the role adds": "issuer_ref ttl server_flag client_flag code_signing_flag "
        "email_protection_flag key_usage ext_key_usage ext_key_usage_oids ou organization country locality province "
        "street_address postal_code policy_identifiers basic_constraints_valid_for_non_ca signature_bits use_pss",
        "They say where names come from, which are then checked": "use_csr_common_name use_csr_sans "
        "serial_number_source",
        "They add allowed names": "allowed_domains_template allowed_uri_sans_template "
        "allow_globs_in_identity_templates",
        "Older clients send it, and it is unused": "backend",
        "They concern storage": "generate_lease no_store",
    },
    routes=("roles/{name}",),
)

_OPENSSH = serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH
_PUBLIC_KEY = ed25519.Ed25519PrivateKey.generate().public_key().public_bytes(*_OPENSSH).decode()


def _ssh(path, cert_type):
    async def send(trial, **request):
        principal = request.pop("host", "www.example.com") if cert_type == "host" else "ann"
        body = {"public_key": _PUBLIC_KEY, "key_type": "ed25519", "cert_type": cert_type, "valid_principals": principal}
        signed = (await trial.post(path, body | request)).data["signed_key"]
        return serialization.load_ssh_public_identity(signed.encode())

    role = {"key_type": "ca", "allow_user_certificates": True, "allow_host_certificates": True, "allowed_users": "ann"}
    role |= {"allowed_domains": "example.com", "allow_subdomains": True}
    return Mode({"roles/r": role, "config/ca": {"key_type": "ed25519"}}, send)


def _otp(**objects):
    async def send(trial):
        return await trial.post("creds/r", {"ip": "192.0.2.1", "username": "ann"})

    role = {"key_type": "otp", "default_user": "bob", "allowed_users": "ann", "cidr_list": "192.0.2.0/24"}
    return Mode({"roles/r": role, **objects}, send)


async def _is_usable_later(trial, issued):
    if isinstance(issued, serialization.SSHCertificate):
        require(issued.valid_before > trial.server.clock.time() + 120, "the certificate has expired")
    else:
        require(issued.lease_duration > 120, "the OTP has expired")


async def _is_backdated(trial, certificate):
    require(certificate.valid_after < trial.server.clock.time() - 20, "the certificate was not valid yet")


async def _has_no_forced_command(trial, certificate):
    require(b"force-command" not in certificate.critical_options, "the command is forced")


_USERS = dict.fromkeys(("sign user", "issue user"), "It is for other certificates.")
_HOST_MODES = dict.fromkeys(("sign host", "issue host"), "It is for other certificates.")
_OTPS = dict.fromkeys(("OTP", "OTP for any address"), "It is for certificates.")
SSH = Subject(
    "ssh",
    {f"{verb} {kind}": _ssh(f"{verb}/r", kind) for verb in ("sign", "issue") for kind in ("user", "host")}
    | {"OTP": _otp(), "OTP for any address": _otp(**{"config/zeroaddress": {"roles": "r"}})},
    {
        "allowed_users": Restriction("bob", exempt=_HOST_MODES),
        "ttl": Restriction(60, then=_is_usable_later),
        "max_ttl": Restriction(60, then=_is_usable_later),
        "cidr_list": Restriction("198.51.100.0/24", exempt={"OTP for any address": "config/zeroaddress overrides it."}),
        "exclude_cidr_list": Restriction("192.0.2.0/28"),
    }
    | _exempt(
        {
            "allow_user_certificates": Restriction(False, exempt=_HOST_MODES),
            "allow_host_certificates": Restriction(False, exempt=_USERS),
            "allowed_domains": Restriction("example.net", exempt=_USERS),
            "allow_subdomains": Restriction(False, exempt=_USERS),
            "allow_bare_domains": Restriction(False, True, request={"host": "example.com"}, exempt=_USERS),
            "allow_empty_principals": Restriction(
                False, True, given={"allow_subdomains": False}, request={"valid_principals": ""}
            ),
            "default_user": Restriction(  # The root token has no entity, so the template has no value.
                "{{identity.entity.name}}",
                given={"default_user_template": True, "allow_empty_principals": True},
                request={"valid_principals": ""},
                exempt=_HOST_MODES,
            ),
            "allowed_extensions": Restriction("other", "*", request={"extensions": {"permit-pty": ""}}),
            "allowed_critical_options": Restriction("other", request={"critical_options": {"force-command": "id"}}),
            "default_critical_options": Restriction({"force-command": "id"}, then=_has_no_forced_command),
            "allow_user_key_ids": Restriction(False, True, request={"key_id": "boss"}),
            "allowed_user_key_lengths": Restriction({"rsa": 4096}),
            "not_before_duration": Restriction(1, then=_is_backdated),
        },
        _OTPS,
    ),
    {
        "It selects a mode": "key_type",
        "They are defaults, or content that the role adds": "port default_extensions default_extensions_template "
        "key_id_format algorithm_signer issuer_ref",
        "They add allowed names": "allowed_users_template default_user_template allowed_domains_template "
        "allow_commas_in_identity_templates allow_wildcards_in_identity_templates",
        "They are for Vault's removed dynamic keys": "admin_user install_script key key_bits key_option_specs",
    },
    routes=("roles/{role:account}",),
)
