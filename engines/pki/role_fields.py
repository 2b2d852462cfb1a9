"""The fields of a role, which define the certificates that it allows, and their checks."""

from collections.abc import Mapping
from dataclasses import field
from typing import Annotated, Any

from ...common.errors import InvalidRequest
from ...common.formats.cidr import network
from ...framework.params import Field, Params
from ...framework.vault_types import lacks
from ...framework.wire import LIMITS, LIST, SECONDS, Wire
from . import signature_algorithms, subject, x509_extensions
from .authorities import DEFAULT
from .keypairs import check_key_type_and_bits
from .lifetimes import parse_timestamp
from .names import parse_other_sans

POLICIES = Wire("slice", LIST.schema, x509_extensions.read_policies, list)


def _policies_problem(raw: Any) -> str:
    has_objects = isinstance(raw, list) and any(isinstance(item, dict) for item in raw)
    is_text_of_oids = isinstance(raw, str) and raw.lstrip().startswith('["')
    return "must be a list of OIDs, or JSON text with objects" if has_objects or is_text_of_oids else ""


KEY_TYPES_WITHOUT_BITS = ("any", "ed25519")
"""Values of ``key_type`` for which ``key_bits`` has no meaning. It is stored as it was written, because Terraform
always sends it, and compares what it reads."""

JSON, JSON_CSR = "json", "json-csr"
FLAGS = {
    "server_flag": "serverauth", "client_flag": "clientauth", "code_signing_flag": "codesigning",
    "email_protection_flag": "emailprotection",
}  # fmt: skip
"""Fields that add an extended key usage."""
KEY_USAGE = ("DigitalSignature", "KeyAgreement", "KeyEncipherment")


class RoleFields(Params):
    """The fields of a role, in requests and in the storage."""

    issuer_ref: Annotated[str, Field("Name or id of the issuer that signs the certificates.")] = DEFAULT
    ttl: Annotated[int, Field("Default TTL of certificates. 0 uses the mount's setting.", SECONDS)] = 0
    max_ttl: Annotated[
        int,
        Field(
            "Maximum TTL of certificates. 0 uses the mount's setting. Longer requests are shortened, with a warning.",
            SECONDS,
        ),
    ] = 0
    allow_localhost: Annotated[bool, Field(
        "Allow the names localhost and localdomain. On the mount that issues the server's own certificate, the default "
        "is false.",
    )] = True  # fmt: skip
    allowed_domains: Annotated[
        list[str], Field("Domains to which allow_bare_domains, allow_subdomains and allow_glob_domains refer.")
    ] = field(default_factory=list)
    allowed_domains_template: Annotated[bool, Field("Fill in identity templates in allowed_domains.")] = False
    allow_globs_in_identity_templates: Annotated[bool, Field("Allow + and * in the values of identity templates.")] = (
        False
    )
    allow_bare_domains: Annotated[
        bool, Field("Allow the names in allowed_domains themselves, and email addresses in them.")
    ] = False
    allow_subdomains: Annotated[bool, Field("Allow subdomains of allowed_domains, including wildcard names.")] = False
    allow_glob_domains: Annotated[
        bool, Field("Allow names that match a pattern in allowed_domains, such as ftp*.example.com.")
    ] = False
    allow_wildcard_certificates: Annotated[bool, Field("Allow wildcard names, such as *.example.com.")] = True
    allow_any_name: Annotated[
        bool, Field("Allow any name, whether or not it is in allowed_domains.", to_allow_all=True)
    ] = False
    allow_token_displayname: Annotated[bool, Field("Allow the display name of the client's token as a name.")] = False
    enforce_hostnames: Annotated[
        bool, Field("If true, reject names that are neither host names nor email addresses.", to_allow_all=False)
    ] = True
    allow_ip_sans: Annotated[bool, Field(
        "Allow IP addresses as subject alternative names. On the mount that issues the server's own certificate, the "
        "default is false, unless allowed_ip_sans_cidr is set.",
    )] = True  # fmt: skip
    allowed_ip_sans_cidr: Annotated[
        list[str], Field("CIDR blocks of the allowed IP addresses. If empty, all are allowed.", LIMITS)
    ] = field(default_factory=list)
    allowed_uri_sans: Annotated[list[str], Field("Allowed URIs. * matches any text.", to_allow_all=["*"])] = field(
        default_factory=list
    )
    allowed_uri_sans_template: Annotated[bool, Field("Fill in identity templates in allowed_uri_sans.")] = False
    allowed_other_sans: Annotated[
        list[str], Field("Allowed other names, in the form OID;UTF8:text. * allows all.", to_allow_all=["*"])
    ] = field(default_factory=list)
    allowed_serial_numbers: Annotated[
        list[str], Field("Allowed serial numbers in the subject. * matches any text.", to_allow_all=["*"])
    ] = field(default_factory=list)
    serial_number_source: Annotated[str, Field(
        "Where the serial number in the subject comes from: json-csr (the parameter serial_number, or else the CSR), "
        "or json (only the parameter).",
    )] = JSON_CSR  # fmt: skip
    allowed_user_ids: Annotated[
        list[str], Field("Allowed user ids in the subject. * matches any text.", to_allow_all=["*"])
    ] = field(default_factory=list)
    server_flag: Annotated[bool, Field("Add the extended key usage ServerAuth, for TLS servers.")] = True
    client_flag: Annotated[bool, Field("Add the extended key usage ClientAuth, for TLS clients.")] = True
    code_signing_flag: Annotated[bool, Field("Add the extended key usage CodeSigning.")] = False
    email_protection_flag: Annotated[bool, Field("Add the extended key usage EmailProtection.")] = False
    key_type: Annotated[
        str,
        Field(
            "Type of keys: rsa, ec, ed25519, mldsa, or any to allow all types.",
            to_allow_all="any",
            vault_check=lacks("mldsa"),
        ),
    ] = "rsa"
    key_bits: Annotated[
        int, Field("Size of keys in bits; for CSRs, the minimum. 0 means 2048 for RSA, 256 for EC, 44 for ML-DSA.")
    ] = 0
    signature_bits: Annotated[
        int, Field("Hash size for signatures by RSA keys: 256, 384 or 512 bits. 0 means 256.")
    ] = 0
    use_pss: Annotated[bool, Field("Sign with RSA-PSS if the issuer has an RSA key.")] = False
    key_usage: Annotated[list[str], Field("Key usages, by name (RFC 5280, section 4.2.1.3).")] = field(
        default_factory=lambda: list(KEY_USAGE)
    )
    ext_key_usage: Annotated[list[str], Field("Additional extended key usages, by name.")] = field(default_factory=list)
    ext_key_usage_oids: Annotated[list[str], Field("Additional extended key usages, by object identifier.")] = field(
        default_factory=list
    )
    use_csr_common_name: Annotated[
        bool, Field("Use the common name in a CSR instead of the parameter common_name.")
    ] = True
    use_csr_sans: Annotated[
        bool, Field("Use the subject alternative names in a CSR instead of those in the parameters.")
    ] = True
    ou: Annotated[list[str], Field("Organizational units of the subject.")] = field(default_factory=list)
    organization: Annotated[list[str], Field("Organizations of the subject.")] = field(default_factory=list)
    country: Annotated[list[str], Field("Countries of the subject, as two-letter codes.")] = field(default_factory=list)
    locality: Annotated[list[str], Field("Localities of the subject.")] = field(default_factory=list)
    province: Annotated[list[str], Field("Provinces of the subject.")] = field(default_factory=list)
    street_address: Annotated[list[str], Field("Street addresses of the subject.")] = field(default_factory=list)
    postal_code: Annotated[list[str], Field("Postal codes of the subject.")] = field(default_factory=list)
    generate_lease: Annotated[
        bool, Field("If true, issue certificates with a lease. They are revoked when the lease expires or is revoked.")
    ] = False
    no_store: Annotated[
        bool, Field("Do not store certificates. This is faster, but they cannot be revoked by serial number.")
    ] = False
    require_cn: Annotated[bool, Field("If true, reject requests without a common name.", to_allow_all=False)] = True
    cn_validations: Annotated[
        list[str],
        Field("Allowed kinds of common names: email, hostname, or disabled to allow any.", to_allow_all=["disabled"]),
    ] = field(default_factory=lambda: ["email", "hostname"])
    policy_identifiers: Annotated[
        list[str],
        Field(
            "Certificate policies: object identifiers, or JSON objects with oid, cps and notice.",
            POLICIES,
            vault_check=_policies_problem,
        ),
    ] = field(default_factory=list)
    basic_constraints_valid_for_non_ca: Annotated[
        bool, Field("Add the extension Basic Constraints, which marks certificates as non-CA.")
    ] = False
    not_before_duration: Annotated[
        int, Field("Start the validity period this long before now, for clients with slow clocks.", SECONDS)
    ] = 30
    not_before: Annotated[str, Field("Start of the validity period, such as 2030-12-31T00:00:00Z.")] = ""
    not_before_bound: Annotated[str, Field(
        "Whether requests may set not_before: forbid, duration (at most not_before_duration ago), or permit, which "
        "limits backdating to one hour or to not_before_duration, whichever is longer.",
    )] = "permit"  # fmt: skip
    not_after: Annotated[str, Field("End of the validity period, such as 2030-12-31T00:00:00Z.")] = ""
    not_after_bound: Annotated[str, Field(
        "Whether requests may set not_after: permit, forbid, ttl-limited (up to ttl), or the latest time allowed.",
    )] = "permit"  # fmt: skip


FIELDS = tuple(RoleFields.specs)
ALLOW_ALL = RoleFields(**{
    name: spec.field.to_allow_all for name, spec in RoleFields.specs.items() if spec.field.to_allow_all is not None
})  # fmt: skip
"""The role that applies if the client names none, in ``sign-verbatim`` and in ACME directories."""


def validate_and_fill_defaults(fields: dict[str, Any]) -> list[str]:
    """Check the fields of a role and fill in defaults. Returns warnings. Raises InvalidRequest."""
    fields["issuer_ref"] = fields["issuer_ref"] or DEFAULT
    fields["signature_bits"] = fields["signature_bits"] or 256  # Regardless of the issuer, which may change later.
    if fields["max_ttl"] and fields["ttl"] > fields["max_ttl"]:
        raise InvalidRequest('"ttl" value must be less than "max_ttl" value')
    if fields["key_type"] not in KEY_TYPES_WITHOUT_BITS:
        fields["key_bits"] = check_key_type_and_bits(fields["key_type"], fields["key_bits"])
    by_flag = [usage for flag, usage in FLAGS.items() if fields[flag]]
    x509_extensions.extended_key_usage_oids((*by_flag, *fields["ext_key_usage"]), tuple(fields["ext_key_usage_oids"]))
    if fields["allowed_other_sans"] != ["*"]:
        parse_other_sans(fields["allowed_other_sans"], "allowed_other_sans")
    for block in fields["allowed_ip_sans_cidr"]:
        try:
            network(block)
        except ValueError:
            raise InvalidRequest(f"error parsing allowed_ip_sans_cidr: invalid CIDR address: {block[:64]}") from None
    subject.attributes(fields)
    fields["serial_number_source"] = fields["serial_number_source"] or JSON_CSR
    if fields["serial_number_source"] not in (JSON, JSON_CSR):
        raise InvalidRequest("serial_number_source must be json-csr or json")
    _check_cn_validations(fields["cn_validations"])
    _check_validity_bounds(fields)
    warnings = [
        *subject.subject_warnings(fields),
        *x509_extensions.key_usage_warnings(fields),
        *signature_algorithms.signature_warnings(fields),
    ]
    warnings += [
        (f"No name matches {domain[:128]} in allowed_domains: a domain must not include a scheme or a path.")
        for domain in fields["allowed_domains"]
        if "/" in domain and not fields["allowed_domains_template"]
    ]
    if fields["generate_lease"] and fields["no_store"]:
        fields["generate_lease"] = False
        warnings.append(
            "mutually exclusive values no_store=true and generate_lease=true were both specified; no_store=true takes"
            " priority"
        )
    elif fields["generate_lease"]:
        warnings.append(
            "it is encouraged to disable generate_lease and rely on PKI's native capabilities when possible; this"
            " option can cause instance-wide issues with large numbers of issued certificates"
        )
    return warnings


def _check_cn_validations(names: list[str]) -> None:
    """Raise InvalidRequest if ``cn_validations`` has an unknown type, or combines ``disabled`` with another."""
    if unknown := set(names) - {"email", "hostname", "disabled"}:
        raise InvalidRequest(f"cn_validations value incorrect: unknown type: `{min(unknown)[:64]}`")
    if "disabled" in names and len(names) > 1:
        raise InvalidRequest(
            "cn_validations value incorrect: cannot specify `disabled` along with `email` or `hostname`"
        )


def _check_validity_bounds(fields: Mapping[str, Any]) -> None:
    """Raise InvalidRequest if a field for the validity period of certificates is not valid."""
    for name in ("not_before", "not_after"):
        parse_timestamp(fields[name], name)
    if fields["not_before_bound"] not in ("permit", "duration", "forbid"):
        raise InvalidRequest(
            "Unknown value for field `not_before_bound`. Possible values are `permit` `duration` or `forbid`"
        )
    if fields["not_after_bound"] not in ("permit", "ttl-limited", "forbid"):
        try:
            parse_timestamp(fields["not_after_bound"], "not_after_bound")
        except InvalidRequest:
            raise InvalidRequest(
                "Unknown value for field `not_after_bound`. Possible values are `permit`, `ttl-limited`, `forbid`, or"
                " an explicit timestamp."
            ) from None
