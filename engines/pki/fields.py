"""Common fields of requests for certificates."""

from dataclasses import field
from typing import Annotated, Any

from ...framework.params import Field, Params
from ...framework.vault_types import empty_item_problem, empty_problem, lacks, padding_problem
from ...framework.wire import COMMA_TEXT, SECONDS
from .authorities import DEFAULT


def _time_problem(raw: Any) -> str:
    return "must be an RFC 3339 time, and not a number" if str(raw).isdigit() else padding_problem(raw)


class NameFields(Params):
    """The requested names, which ``names.requested_names`` parses."""

    common_name: Annotated[
        str,
        Field(
            "Common name of the subject. In leaf certificates, a host name or e-mail address is also a SAN. A host "
            "name of more than 64 characters is only a SAN. Internationalized names are converted to Punycode."
        ),
    ] = ""
    alt_names: Annotated[
        str,
        Field("Subject alternative names (SANs): host names and e-mail addresses, separated by commas.", COMMA_TEXT),
    ] = ""
    ip_sans: Annotated[list[str], Field("IP addresses for the SANs.", vault_check=empty_item_problem)] = field(
        default_factory=list
    )
    uri_sans: Annotated[list[str], Field("URIs for the SANs, such as SPIFFE IDs.")] = field(default_factory=list)
    other_sans: Annotated[list[str], Field("Other names for the SANs, in the form OID;UTF8:text.")] = field(
        default_factory=list
    )
    serial_number: Annotated[str, Field("Serial number in the subject, not that of the certificate.")] = ""
    exclude_cn_from_sans: Annotated[bool, Field("Do not add the common name to the SANs.")] = False


class LifetimeFields(Params):
    ttl: Annotated[
        int, Field("How long the certificate is valid. 0 means the default of the role or the mount.", SECONDS)
    ] = 0
    not_before: Annotated[str, Field("Start of the validity period, such as 2030-12-31T00:00:00Z.")] = ""
    not_after: Annotated[
        str,
        Field(
            "End of the validity period, such as 2030-12-31T00:00:00Z. Use it instead of ttl.",
            vault_check=_time_problem,
        ),
    ] = ""


class FormatFields(Params):
    """The format of certificates and keys in responses. See ``responses``."""

    format: Annotated[
        str, Field("Format: pem, der (in base64), or pem_bundle (private key, certificate and chain together).")
    ] = "pem"
    private_key_format: Annotated[
        str, Field("pkcs8, or der for the traditional format of the key type (PKCS #1 for RSA, SEC 1 for EC).")
    ] = "der"


class CertificateFormatFields(FormatFields):
    """Unlike a CSR, a certificate can also be returned in a PKCS #12 archive."""

    format: Annotated[
        str,
        Field(
            "Format: pem, der (in base64), pem_bundle (private key, certificate and chain together), or pkcs12_bundle "
            "(the same as a PKCS #12 archive, in base64).",
            vault_check=lacks("pkcs12_bundle"),
        ),
    ] = "pem"
    pkcs12_password: Annotated[str, Field("Password of a pkcs12_bundle.", sensitive=True)] = "changeit"
    pkcs12_encoder: Annotated[
        str,
        Field(
            "Encryption of a pkcs12_bundle: modern2026 or modern2023 (AES-256), or legacy (3DES, for older devices)."
        ),
    ] = "modern2026"


class SubjectFields(Params):
    """Other parts of the subject, for requests without a role."""

    ou: Annotated[list[str], Field("Organizational units of the subject.")] = field(default_factory=list)
    organization: Annotated[list[str], Field("Organizations of the subject.")] = field(default_factory=list)
    country: Annotated[list[str], Field("Countries of the subject, as two-letter codes.")] = field(default_factory=list)
    locality: Annotated[list[str], Field("Localities of the subject.")] = field(default_factory=list)
    province: Annotated[list[str], Field("Provinces of the subject.")] = field(default_factory=list)
    street_address: Annotated[list[str], Field("Street addresses of the subject.")] = field(default_factory=list)
    postal_code: Annotated[list[str], Field("Postal codes of the subject.")] = field(default_factory=list)


class SignatureFields(Params):
    signature_bits: Annotated[int, Field("Size of the hash in RSA signatures, in bits: 256, 384 or 512.")] = 0
    use_pss: Annotated[bool, Field("Use RSA-PSS if the signing key is an RSA key.")] = False


class UsageFields(Params):
    ext_key_usage: Annotated[list[str], Field("Extended key usages, by name, such as ServerAuth.")] = field(
        default_factory=list
    )
    ext_key_usage_oids: Annotated[list[str], Field("Extended key usages, by object identifier (OID).")] = field(
        default_factory=list
    )


class KeyFields(Params):
    """The key to use: a new one, or an existing one of the mount."""

    key_type: Annotated[str, Field("Type of a new key: rsa, ec, ed25519 or mldsa.", vault_check=lacks("mldsa"))] = "rsa"
    key_bits: Annotated[
        int, Field("Bits of a new key, or its ML-DSA parameter set. 0 means 2048 (RSA), 256 (EC) or 44 (ML-DSA).")
    ] = 0
    key_name: Annotated[str, Field("Name of a new key.", vault_check=empty_problem)] = ""
    key_ref: Annotated[str, Field("Name or id of an existing key.")] = DEFAULT
    external_key_ref: Annotated[str, Field("External key, as CONFIG:KEY. See sys/external-keys.")] = ""


class PathIssuer(Params):
    issuer_ref: Annotated[str, Field("Name or id of the issuer, or default.")] = DEFAULT
