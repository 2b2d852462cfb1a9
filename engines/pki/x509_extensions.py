"""X.509 extensions: lists of them, and keyUsage, extendedKeyUsage and certificatePolicies (RFC 5280, section 4.2.1)."""

import re
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any

import orjson
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID as Eku

from ...common.errors import InvalidRequest
from .names import is_oid

Extensions = Sequence[tuple[x509.ExtensionType, bool]]
"""Pairs of an extension and whether it is critical."""

KEY_USAGES = {
    "digitalsignature": "digital_signature", "contentcommitment": "content_commitment",
    "keyencipherment": "key_encipherment", "dataencipherment": "data_encipherment", "keyagreement": "key_agreement",
    "certsign": "key_cert_sign", "crlsign": "crl_sign", "encipheronly": "encipher_only",
    "decipheronly": "decipher_only",
}  # fmt: skip
"""Arguments of ``x509.KeyUsage`` by the names that clients use, in any case, with or without "KeyUsage" before them.
Other names are ignored, as in Vault."""

EXTENDED_KEY_USAGES = {
    "any": Eku.ANY_EXTENDED_KEY_USAGE,
    "serverauth": Eku.SERVER_AUTH,
    "clientauth": Eku.CLIENT_AUTH,
    "codesigning": Eku.CODE_SIGNING,
    "emailprotection": Eku.EMAIL_PROTECTION,
    "ipsecendsystem": x509.ObjectIdentifier("1.3.6.1.5.5.7.3.5"),
    "ipsectunnel": x509.ObjectIdentifier("1.3.6.1.5.5.7.3.6"),
    "ipsecuser": x509.ObjectIdentifier("1.3.6.1.5.5.7.3.7"),
    "timestamping": Eku.TIME_STAMPING,
    "ocspsigning": Eku.OCSP_SIGNING,
    "microsoftservergatedcrypto": x509.ObjectIdentifier("1.3.6.1.4.1.311.10.3.3"),
    "netscapeservergatedcrypto": x509.ObjectIdentifier("2.16.840.1.113730.4.1"),
    "microsoftcommercialcodesigning": x509.ObjectIdentifier("1.3.6.1.4.1.311.2.1.22"),
    "microsoftkernelcodesigning": x509.ObjectIdentifier("1.3.6.1.4.1.311.61.1.1"),
}


def extension_list(extensions: Extensions) -> list[x509.Extension[x509.ExtensionType]]:
    """Convert extensions for the constructor of a builder. Calling ``add_extension`` for each takes quadratic time."""
    return [x509.Extension(value.oid, critical, value) for value, critical in extensions]


@lru_cache(256)
def key_usage(names: tuple[str, ...], *, authority: bool = False) -> x509.KeyUsage | None:
    """Build the keyUsage extension, or return None if it would be empty. ``authority`` adds CertSign and CRLSign."""
    requested = {KEY_USAGES.get(_normalize_usage_name(name, "keyusage")) for name in names}
    bits = {bit: bit in requested for bit in KEY_USAGES.values()}
    if authority:
        bits |= {"key_cert_sign": True, "crl_sign": True}
    if not bits["key_agreement"]:
        bits |= {"encipher_only": False, "decipher_only": False}
    return x509.KeyUsage(**bits) if any(bits.values()) else None


def usage_names(extension: x509.KeyUsage) -> list[str]:
    """Return the names of the usages in an extension, as ``key_usage`` takes them."""
    undefined = () if extension.key_agreement else ("encipher_only", "decipher_only")  # Undefined without keyAgreement.
    return [name for name, bit in KEY_USAGES.items() if bit not in undefined and getattr(extension, bit)]


@lru_cache(256)
def extended_key_usage_oids(names: tuple[str, ...], oids: tuple[str, ...] = ()) -> tuple[x509.ObjectIdentifier, ...]:
    """Return the object identifiers of the extended key usages ``names`` and ``oids``. Raises InvalidRequest."""
    result = [oid for name in names if (oid := EXTENDED_KEY_USAGES.get(_normalize_usage_name(name, "extkeyusage")))]
    if (unknown := next(filter(None, names), "")) and not result and not oids:
        raise InvalidRequest(
            f"unknown ext_key_usage {unknown[:64]!r}: without any other usage, certificates would be valid for"
            f" everything. Use {', '.join(EXTENDED_KEY_USAGES)}, or ext_key_usage_oids"
        )
    for text in oids:
        if not is_oid(text):
            raise InvalidRequest(f'"{text[:64]}" could not be parsed as a valid oid for an extended key usage')
        result.append(x509.ObjectIdentifier(text))
    return tuple(dict.fromkeys(result))


def key_usage_warnings(fields: Mapping[str, Any]) -> list[str]:
    """Return a warning for each unknown name in the fields ``key_usage`` and ``ext_key_usage``."""
    return [
        f"{field} {name[:64]!r} is unknown and has no effect: use {', '.join(supported)}"
        for field, supported in (("key_usage", KEY_USAGES), ("ext_key_usage", EXTENDED_KEY_USAGES))
        for name in fields.get(field, ())
        if name.strip() and _normalize_usage_name(name, field.replace("_", "")) not in supported
    ]


def _normalize_usage_name(name: str, prefix: str) -> str:
    """Normalize a usage name: both ``ExtKeyUsageServerAuth`` and ``server auth`` become ``serverauth``."""
    return re.sub(r"[\s_-]", "", name.lower()).removeprefix(prefix)


def read_policies(raw: Any) -> list[str]:
    """Parse ``policy_identifiers`` to its stored form: OIDs, or JSON strings with ``oid``, ``cps`` and ``notice``.

    ``raw`` is a list of policies, a JSON string or a comma-separated string. Raises ValueError if a policy is invalid.
    """
    if isinstance(raw, str):
        raw = orjson.loads(raw) if raw.lstrip().startswith(("[", "{")) else [part.strip() for part in raw.split(",")]
    items = raw if isinstance(raw, list) else [raw]
    texts = [orjson.dumps(item).decode() if isinstance(item, dict) else str(item) for item in items if item]
    for text in texts:
        _parse_policy(text)
    return texts


def policies(texts: Iterable[str]) -> x509.CertificatePolicies | None:
    """Return the extension certificatePolicies; None if there are no policies."""
    parsed = [_parse_policy(text) for text in texts]
    return x509.CertificatePolicies(parsed) if parsed else None


def _parse_policy(text: str) -> x509.PolicyInformation:
    """Parse a certificate policy, given as an OID or as a JSON object with ``oid`` and optionally ``cps`` and
    ``notice``. Raises ValueError if it is invalid.
    """
    stored: Any = {"oid": text}
    if text.startswith("{"):
        stored = orjson.loads(text)
    oid, cps, notice = (stored.get(name) or "" for name in ("oid", "cps", "notice"))
    if not is_oid(str(oid)):
        raise ValueError(
            f"policy identifier {text[:128]!r} is neither an object identifier nor a JSON object with a valid oid"
        )
    if not str(cps).isascii():
        raise ValueError(f"the cps of the policy {oid} must be a URL in ASCII")
    qualifiers: list[str | x509.UserNotice] = [str(cps)] if cps else []
    if notice:
        qualifiers.append(x509.UserNotice(None, str(notice)))
    return x509.PolicyInformation(x509.ObjectIdentifier(oid), qualifiers or None)
