"""Finds the chain from a client certificate to a trusted one (RFC 5280 section 6.1)."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID, SignatureAlgorithmOID
from cryptography.x509.verification import (
    Criticality,
    ExtensionPolicy,
    Policy,
    PolicyBuilder,
    Store,
    VerificationError,
)

from ...framework.tls.name_constraints import forbidden_names

_CLIENT_USAGES = {ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}
_HANDLED_EXTENSIONS = {
    ExtensionOID.BASIC_CONSTRAINTS, ExtensionOID.KEY_USAGE, ExtensionOID.EXTENDED_KEY_USAGE,
    ExtensionOID.SUBJECT_ALTERNATIVE_NAME, ExtensionOID.CERTIFICATE_POLICIES, ExtensionOID.NAME_CONSTRAINTS,
}  # fmt: skip
_SIGNATURE_ALGORITHMS = {
    SignatureAlgorithmOID.ED25519, SignatureAlgorithmOID.ECDSA_WITH_SHA256, SignatureAlgorithmOID.ECDSA_WITH_SHA384,
    SignatureAlgorithmOID.ECDSA_WITH_SHA512, SignatureAlgorithmOID.RSA_WITH_SHA256,
    SignatureAlgorithmOID.RSA_WITH_SHA384, SignatureAlgorithmOID.RSA_WITH_SHA512,
}  # fmt: skip
_SUPPORTED_NAME_TYPES = (x509.DNSName, x509.RFC822Name, x509.IPAddress, x509.UniformResourceIdentifier)
"""Name constraints for other kinds of names are not supported."""
_HOST = r"[\w-]+(?:\.[\w-]+)*"
_NAME_SYNTAX: Mapping[type[x509.GeneralName], re.Pattern[str]] = {
    x509.DNSName: re.compile(rf"(?:\*\.)?{_HOST}", re.ASCII),
    x509.RFC822Name: re.compile(rf"[\w.!#$%&'*+/=?^`{{|}}~-]+@{_HOST}", re.ASCII),
    x509.UniformResourceIdentifier: re.compile(
        rf"urn:\S+|[a-z][a-z0-9+.-]*://(?:[\w.~%:-]*@)?{_HOST}(?::\d*)?(?:[/?#]\S*)?", re.ASCII | re.IGNORECASE
    ),
}
_MAX_INTERMEDIATES = 8
"""The number of intermediate CAs that the fallback chain builder considers, matching the limit of ``cryptography``."""
_EXTENSION_ERRORS = (ValueError, TypeError, KeyError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType)
"""The exceptions that ``cryptography`` raises for malformed extensions or unsupported value types."""


def build_chain(
    certificate: x509.Certificate,
    intermediates: Sequence[x509.Certificate],
    anchors: Sequence[x509.Certificate],
    now: datetime,
) -> list[x509.Certificate]:
    """Return the chain from a client certificate to one of ``anchors``, or an empty list if there is none.

    ``intermediates`` are the CA certificates that the client sent. The certificate can itself be an anchor, if it has
    not expired.
    """
    if not _is_readable(certificate):
        return []
    extensions = ExtensionPolicy.permit_all().may_be_present(
        x509.ExtendedKeyUsage, Criticality.AGNOSTIC, _check_client_usage
    )
    builder = (
        PolicyBuilder()
        .store(Store(list(anchors)))
        .time(now)
        .extension_policies(
            ca_policy=extensions.require_present(x509.BasicConstraints, Criticality.AGNOSTIC, None).may_be_present(
                x509.KeyUsage, Criticality.AGNOSTIC, _check_issuer_usage
            ),
            ee_policy=extensions,
        )
    )
    try:
        return builder.build_client_verifier().verify(certificate, list(intermediates)).chain
    except VerificationError:
        return _build_fallback_chain(certificate, intermediates, anchors, now)


def _check_client_usage(policy: Policy, certificate: x509.Certificate, usage: x509.ExtendedKeyUsage | None) -> None:
    """Raise ValueError if the extended key usage excludes client authentication.

    The extended key usage of a CA also restricts the certificates that it issues.
    """
    if usage is not None and _CLIENT_USAGES.isdisjoint(usage):
        raise ValueError("not valid for client authentication")


def _check_issuer_usage(policy: Policy, certificate: x509.Certificate, usage: x509.KeyUsage | None) -> None:
    """Raise ValueError if the key usage of a CA excludes signing certificates."""
    if usage is not None and not usage.key_cert_sign:
        raise ValueError("not valid for signing certificates")


def _build_fallback_chain(
    certificate: x509.Certificate,
    intermediates: Sequence[x509.Certificate],
    anchors: Sequence[x509.Certificate],
    now: datetime,
) -> list[x509.Certificate]:
    """Build a chain that ``cryptography`` does not support, or return an empty list.

    Like some browsers, ``cryptography`` rejects Ed25519, X.509 version 1 (which ``openssl x509 -req`` creates) and name
    constraints such as ``.example.com``. Only chains that use one of these features are returned.
    """
    if not _is_usable(certificate, now):
        return []
    if certificate in anchors:
        return [certificate] if _needs_fallback(certificate) else []
    paths = [[certificate]]
    unused = [
        candidate
        for candidate in intermediates[:_MAX_INTERMEDIATES]
        if _is_readable(candidate) and _is_usable(candidate, now)
    ]
    for path in paths:
        for issuer in [*anchors, *unused]:
            if not _has_issued(issuer, path, now):
                continue
            if issuer not in anchors:
                unused.remove(issuer)
                paths.append([*path, issuer])
            elif any(map(_needs_fallback, [*path, issuer])):
                return [*path, issuer]
    return []


def is_ca_certificate(certificate: x509.Certificate) -> bool:
    """Return whether the certificate is a CA certificate."""
    if not _is_readable(certificate):
        return False
    constraints = [ext.value for ext in certificate.extensions if isinstance(ext.value, x509.BasicConstraints)]
    return any(constraint.ca for constraint in constraints)


def _is_readable(certificate: x509.Certificate) -> bool:
    """Return whether the certificate's names and extensions can be parsed, which happens on first use."""
    try:
        _ = certificate.subject, certificate.issuer, certificate.extensions
    except _EXTENSION_ERRORS:
        return False
    return True


def _needs_fallback(certificate: x509.Certificate) -> bool:
    """Return whether the certificate is X.509 version 1, is signed with Ed25519, or has name constraints."""
    return (
        certificate.version == x509.Version.v1
        or certificate.signature_algorithm_oid == SignatureAlgorithmOID.ED25519
        or any(isinstance(ext.value, x509.NameConstraints) for ext in certificate.extensions)
    )


def _is_usable(certificate: x509.Certificate, now: datetime) -> bool:
    """Return whether a leaf or intermediate certificate is acceptable at ``now``, regardless of its issuer.

    Checks the signature algorithm, validity period, extended key usage and critical extensions.
    """
    extensions = {ext.oid: ext for ext in certificate.extensions}
    usage = extensions.get(ExtensionOID.EXTENDED_KEY_USAGE)
    return (
        certificate.signature_algorithm_oid in _SIGNATURE_ALGORITHMS
        and _is_valid_at(certificate, now)
        and (usage is None or not _CLIENT_USAGES.isdisjoint(usage.value))
        and not any(ext.critical and oid not in _HANDLED_EXTENSIONS for oid, ext in extensions.items())
    )


def _has_issued(issuer: x509.Certificate, path: Sequence[x509.Certificate], now: datetime) -> bool:
    """Return whether ``issuer`` is a valid CA for ``path`` (leaf first) and has signed its last certificate."""
    with suppress(InvalidSignature, UnsupportedAlgorithm, *_EXTENSION_ERRORS):
        if _is_valid_at(issuer, now) and _may_issue(issuer, path):
            path[-1].verify_directly_issued_by(issuer)
            return True
    return False


def _is_valid_at(certificate: x509.Certificate, now: datetime) -> bool:
    return certificate.not_valid_before_utc <= now <= certificate.not_valid_after_utc


def _may_issue(issuer: x509.Certificate, path: Sequence[x509.Certificate]) -> bool:
    """Return whether the basic constraints, key usages and name constraints of a CA allow the chain ``path`` below
    it.
    """
    extensions = {type(ext.value): ext.value for ext in issuer.extensions}
    constraints, usage = extensions.get(x509.BasicConstraints), extensions.get(x509.KeyUsage)
    purposes, names = extensions.get(x509.ExtendedKeyUsage), extensions.get(x509.NameConstraints)
    return (
        isinstance(constraints, x509.BasicConstraints)
        and constraints.ca
        and not any(ext.critical and isinstance(ext.value, x509.UnrecognizedExtension) for ext in issuer.extensions)
        and (constraints.path_length is None or constraints.path_length >= len(path) - 1)
        and (not isinstance(usage, x509.KeyUsage) or usage.key_cert_sign)
        and (not isinstance(purposes, x509.ExtendedKeyUsage) or not _CLIENT_USAGES.isdisjoint(purposes))
        and (not isinstance(names, x509.NameConstraints) or _satisfies_name_constraints(names, path))
    )


def _satisfies_name_constraints(constraints: x509.NameConstraints, path: Sequence[x509.Certificate]) -> bool:
    """Return whether all name constraints are of supported types and every certificate in ``path`` satisfies them."""
    subtrees = [*(constraints.permitted_subtrees or ()), *(constraints.excluded_subtrees or ())]
    return all(isinstance(item, _SUPPORTED_NAME_TYPES) for item in subtrees) and not any(
        forbidden_names(names, constraints) or _evades_exclusions(names, constraints)
        for names in map(_subject_alt_names, path)
    )


def _evades_exclusions(
    names: Mapping[type[x509.GeneralName], Sequence[Any]], constraints: x509.NameConstraints
) -> bool:
    """Return whether a name is malformed, such as ``admin.example.com.``, and thus matches no exclusion of its type."""
    excluded_types = {type(subtree) for subtree in constraints.excluded_subtrees or ()}
    return any(
        not syntax.fullmatch(name)
        for kind, syntax in _NAME_SYNTAX.items()
        if kind in excluded_types
        for name in names.get(kind, ())
    )


def _subject_alt_names(certificate: x509.Certificate) -> Mapping[type[x509.GeneralName], Sequence[Any]]:
    """Return the subject alternative names of a certificate, by type."""
    for extension in certificate.extensions:
        if isinstance(extension.value, x509.SubjectAlternativeName):
            return {kind: extension.value.get_values_for_type(kind) for kind in _SUPPORTED_NAME_TYPES}
    return {}
