"""Converts the ``CertTemplate`` of a program to the parts of a certificate. All functions raise InvalidRequest."""

import ipaddress
from base64 import b64decode
from collections.abc import Iterable, Mapping
from typing import Any
from urllib.parse import quote

from cryptography import x509

from ....common.errors import InvalidRequest
from .. import certificate_builder, subject, x509_extensions
from ..names import Names, alternative_names, is_oid, parse_ip_sans, validate_uris
from ..x509_extensions import Extensions

Values = Mapping[str, Any]
"""A CEL message as a mapping. Unset fields are omitted, bytes are in base64, and some numbers are strings."""

_SUBJECT = {
    "Country": "country", "Organization": "organization", "OrganizationUnit": "ou", "Locality": "locality",
    "Province": "province", "StreetAddress": "street_address", "PostalCode": "postal_code",
}  # fmt: skip
_RESERVED_EXTENSION_OIDS = {
    x509.BasicConstraints.oid, x509.SubjectKeyIdentifier.oid, x509.AuthorityKeyIdentifier.oid,
    x509.AuthorityInformationAccess.oid, x509.CRLDistributionPoints.oid, x509.FreshestCRL.oid,
}  # fmt: skip


def subject_and_names(template: Values) -> tuple[x509.Name, Extensions]:
    """Return the subject, and the extension with the alternative names."""
    requested: Values = template.get("Subject", {})
    attributes = {field: requested.get(name, []) for name, field in _SUBJECT.items()}
    sans = alternative_names([*template.get("DNSNames", ()), *template.get("EmailAddresses", ())])
    if sans.warnings:
        raise InvalidRequest(sans.warnings[0])
    ip_sans = parse_ip_sans(str(_address(address)) for address in template.get("IPAddresses", ()))
    names = Names(
        requested.get("CommonName", ""), sans.hosts, sans.emails, (*sans.addresses, *ip_sans),
        validate_uris([*map(_format_url, template.get("URIs", ()))]), serial_number=requested.get("SerialNumber", ""),
    )  # fmt: skip
    subject_name = subject.build(subject.attributes(attributes), names)
    return subject_name, certificate_builder.alternative_names(names, subject_name)


def extensions(template: Values) -> Extensions:
    """Return the key usage, basic constraints, name constraints and policy extensions that the template defines."""
    result: list[tuple[x509.ExtensionType, bool]] = []
    bits = template.get("KeyUsage", 0)
    usage = x509_extensions.key_usage(
        tuple(name for bit, name in enumerate(x509_extensions.KEY_USAGES) if bits >> bit & 1)
    )
    if usage is not None:
        result.append((usage, True))
    if extended := _extended_key_usages(template):
        result.append((x509.ExtendedKeyUsage(extended), False))
    if template.get("BasicConstraintsValid"):
        result.append((_basic_constraints(template), True))
    permitted, excluded = _subtrees(template, "Permitted"), _subtrees(template, "Excluded")
    if permitted or excluded:
        critical = template.get("PermittedDNSDomainsCritical", False)
        result.append((x509.NameConstraints(permitted or None, excluded or None), critical))
    policies = [*template.get("Policies", ()), *template.get("PolicyIdentifiers", ())]
    if oids := dict.fromkeys(_oid(policy.get("arc", ())) for policy in policies):
        result.append((x509.CertificatePolicies([x509.PolicyInformation(oid, None) for oid in oids]), False))
    return result


def extra_extensions(template: Values) -> Extensions:
    """Return the template's ``ExtraExtensions``. Duplicates and extensions that the issuer sets are rejected."""
    extras = [
        (
            x509.UnrecognizedExtension(_oid(extension.get("Id", ())), bytes_field(extension, "Value")),
            extension.get("Critical", False),
        )
        for extension in template.get("ExtraExtensions", ())
    ]
    oids = [extension.oid for extension, _ in extras]
    if {*oids} & _RESERVED_EXTENSION_OIDS or len({*oids}) < len(oids):
        raise InvalidRequest(
            "ExtraExtensions must be unique and without basic constraints, key identifiers and URLs: "
            "these are derived from IsCA, the keys and the settings of the issuer"
        )
    return extras


def override_extensions(base: Extensions, overrides: Extensions) -> Extensions:
    """Return ``base`` with ``overrides`` added, replacing any extensions that have the same OID."""
    oids = {extension.oid for extension, _ in overrides}
    return [*(extension for extension in base if extension[0].oid not in oids), *overrides]


def _extended_key_usages(template: Values) -> list[x509.ObjectIdentifier]:
    """Return the OIDs of the template's standard and custom extended key usages, without duplicates."""
    standard = tuple(x509_extensions.EXTENDED_KEY_USAGES.values())
    numbers = template.get("ExtKeyUsage", ())
    if any(not 0 <= number < len(standard) for number in numbers):
        raise InvalidRequest(
            f"the CEL program returned an unknown ExtKeyUsage: valid values are 0 to {len(standard) - 1}"
        )
    custom = (_oid(usage.get("arc", ())) for usage in template.get("UnknownExtKeyUsage", ()))
    return list(dict.fromkeys([*(standard[number] for number in numbers), *custom]))


def _basic_constraints(template: Values) -> x509.BasicConstraints:
    """Build the basic constraints extension from the template's ``IsCA`` and ``MaxPathLen``. As in Go, a path length of
    zero means unlimited unless ``MaxPathLenZero`` is set.
    """
    if not template.get("IsCA"):
        return x509.BasicConstraints(False, None)
    max_path_length = int(template.get("MaxPathLen", 0))
    return x509.BasicConstraints(
        True, max_path_length if max_path_length > 0 or template.get("MaxPathLenZero") else None
    )


def _subtrees(template: Values, kind: str) -> list[x509.GeneralName]:
    """Return the name constraint subtrees of the template. ``kind`` is ``Permitted`` or ``Excluded``."""
    try:
        return [
            *map(x509.DNSName, template.get(f"{kind}DNSDomains", ())),
            *(x509.IPAddress(_network(ip_range)) for ip_range in template.get(f"{kind}IPRanges", ())),
            *map(x509.RFC822Name, template.get(f"{kind}EmailAddresses", ())),
            *map(x509.UniformResourceIdentifier, template.get(f"{kind}URIDomains", ())),
        ]
    except ValueError as error:
        raise InvalidRequest(f"the CEL program returned a name constraint that cannot be encoded: {error}") from None


def _address(value: Values) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Convert the ``IP`` bytes of a CEL value to an IP address. Raises InvalidRequest unless there are 4 or 16
    bytes.
    """
    try:
        return ipaddress.ip_address(bytes_field(value, "IP"))
    except ValueError:
        raise InvalidRequest(
            "the CEL program returned an invalid IP address: expected 4 bytes (IPv4) or 16 bytes (IPv6)"
        ) from None


def _network(value: Values) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    """Convert a CEL value with an ``IP`` and a ``Mask`` to an IP network."""
    mask = int.from_bytes(bytes_field(value.get("Mask", {}), "IPMask"))
    return ipaddress.ip_network(f"{_address(value.get('IP', {}))}/{mask.bit_count()}")


def _format_url(value: Values) -> str:
    """Convert a CEL ``url.URL`` message to a URL string."""
    text = f"{value.get('Scheme', '')}:"
    if opaque := value.get("Opaque"):
        text += opaque
    else:
        user: Values = value.get("User", {})
        login = quote(user.get("username", ""))
        if user.get("password_set"):
            login += f":{quote(user.get('password', ''))}"
        text += f"//{login + '@' if login else ''}{value.get('Host', '')}{quote(value.get('Path', ''))}"
    text += f"?{value['RawQuery']}" if "RawQuery" in value else ""
    return text + (f"#{quote(value['Fragment'])}" if "Fragment" in value else "")


def _oid(arcs: Iterable[Any]) -> x509.ObjectIdentifier:
    """Build an object identifier from its numeric components. Raises InvalidRequest if they do not form a valid one."""
    text = ".".join(map(str, arcs))
    if not is_oid(text):
        raise InvalidRequest(f"the CEL program returned {text[:64]!r}, which is not an object identifier")
    return x509.ObjectIdentifier(text)


def bytes_field(values: Values, name: str) -> bytes:
    """Decode the base64 field ``name`` of a message. Returns empty bytes if it is missing."""
    return b64decode(values.get(name, ""))
