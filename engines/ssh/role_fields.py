"""The fields of an SSH role, which define what clients may request, and their validation."""

from collections.abc import Sequence
from dataclasses import field
from typing import Annotated, Any

from ...common.errors import InvalidRequest
from ...common.formats.cidr import check_cidrs
from ...framework.messages import Advice
from ...framework.params import Field, Params
from ...framework.vault_types import object_problem
from ...framework.wire import COMMA_INTS, COMMA_TEXT, OBJECT, PAIRS, SECONDS
from .certificates import RSA_ALGORITHMS
from .issuers import DEFAULT
from .keys import KEY_TYPE_ALIASES, PublicKey

CA, OTP = "ca", "otp"
_DEFAULT_PORT = 22


def _key_lengths_problem(raw: Any) -> str:
    lengths = raw.values() if isinstance(raw, dict) else ()
    has_float = any("." in str(length) for length in lengths)
    return "must have integers, without a decimal point" if has_float else object_problem(raw)


class RoleFields(Params):
    """The fields of a role, in requests and in storage. Lists are comma-separated strings, as Vault clients expect."""

    key_type: Annotated[
        str,
        Field(
            "What the role issues: ca for certificates, otp for one-time passwords.",
            form_required=True,
            form_choices=(CA, OTP),
        ),
    ] = ""
    default_user: Annotated[str, Field(
        "Default username if a request specifies none. For certificates, it must also be in "
        "allowed_users.",
    )] = ""  # fmt: skip
    allowed_users: Annotated[
        str, Field("Comma-separated usernames that clients may request. * allows all.", COMMA_TEXT)
    ] = ""
    cidr_list: Annotated[str, Field("For OTP roles, comma-separated CIDR blocks of the allowed hosts.", COMMA_TEXT)] = (
        ""
    )
    exclude_cidr_list: Annotated[
        str, Field("For OTP roles, CIDR blocks within cidr_list that are not allowed.", COMMA_TEXT)
    ] = ""
    port: Annotated[int, Field("For OTP roles, the SSH port that is returned to clients. 0 means 22.")] = _DEFAULT_PORT
    allow_user_certificates: Annotated[bool, Field("Allow certificates for users.")] = False
    allow_host_certificates: Annotated[bool, Field("Allow certificates for hosts.")] = False
    allowed_users_template: Annotated[bool, Field("Fill in identity templates in allowed_users.")] = False
    default_user_template: Annotated[bool, Field("Fill in identity templates in default_user.")] = False
    allowed_domains: Annotated[
        str, Field("Domains for host certificates, separated by commas. * allows all names.", COMMA_TEXT)
    ] = ""
    allowed_domains_template: Annotated[bool, Field("Fill in identity templates in allowed_domains.")] = False
    allow_bare_domains: Annotated[bool, Field("Allow the names in allowed_domains themselves.")] = False
    allow_subdomains: Annotated[bool, Field("Allow subdomains of allowed_domains.")] = False
    allow_empty_principals: Annotated[
        bool,
        Field(
            "Allow certificates without principals. OpenSSH before 10.3 accepts them for every user or host, and "
            "later versions reject them."
        ),
    ] = False
    allow_commas_in_identity_templates: Annotated[
        bool, Field("Allow commas in the values of identity templates, so that a value can be a list.")
    ] = False
    allow_wildcards_in_identity_templates: Annotated[
        bool, Field("Allow + and * in the values of identity templates.")
    ] = False
    ttl: Annotated[int, Field("Default TTL of certificates, or limit of OTPs. 0 uses the mount's.", SECONDS)] = 0
    max_ttl: Annotated[int, Field("Maximum TTL of certificates and OTPs. 0 uses the mount's setting.", SECONDS)] = 0
    not_before_duration: Annotated[
        int, Field("Start the validity period this long before now, for machines with slow clocks.", SECONDS)
    ] = 30
    allowed_extensions: Annotated[
        str, Field("Comma-separated extensions that clients may request. * allows all.", COMMA_TEXT)
    ] = ""
    default_extensions: Annotated[
        dict[str, str],
        Field(
            "Extensions to use if the request specifies none, such as permit-pty.", PAIRS, vault_check=object_problem
        ),
    ] = field(default_factory=dict)
    default_extensions_template: Annotated[bool, Field("Fill in identity templates in default_extensions.")] = False
    allowed_critical_options: Annotated[str, Field(
        "Critical options that clients may set, separated by commas. If empty, they may set all but the default ones.",
        COMMA_TEXT,
    )] = ""  # fmt: skip
    default_critical_options: Annotated[
        dict[str, str], Field("Critical options of every certificate.", PAIRS, vault_check=object_problem)
    ] = field(default_factory=dict)
    allow_user_key_ids: Annotated[bool, Field("If true, clients can set the key ID, which SSH servers log.")] = False
    key_id_format: Annotated[str, Field(
        "Format of the key ID. Supports {{token_display_name}}, {{role_name}} and {{public_key_hash}}.",
    )] = ""  # fmt: skip
    allowed_user_key_lengths: Annotated[dict[str, Any], Field(
        "Allowed key types, each with its allowed sizes in bits. If empty, all are allowed.", OBJECT,
        vault_check=_key_lengths_problem,
    )] = field(default_factory=dict)  # fmt: skip
    algorithm_signer: Annotated[
        str, Field("Signature algorithm of issuers with an RSA key.", choices=("", DEFAULT, *RSA_ALGORITHMS))
    ] = DEFAULT
    issuer_ref: Annotated[str, Field("Name or id of the issuer that signs the certificates.")] = DEFAULT


_OTP_FIELDS = ("key_type", "default_user", "allowed_users", "cidr_list", "exclude_cidr_list", "port")
_OTP_ONLY_FIELDS = ("cidr_list", "exclude_cidr_list", "port")


def validate_role(p: RoleFields) -> dict[str, Any]:
    """Validate a role, and return the fields that apply to its key type, for storage. Raises InvalidRequest."""
    for limit in ("allowed_critical_options", "exclude_cidr_list"):
        if "," in (text := getattr(p, limit)) and not split_names(text):
            raise InvalidRequest(
                f"{limit} has only empty items: list at least one, or set it to an empty string for no restriction"
            )
    p.key_type = p.key_type.lower()
    if p.key_type == OTP:
        if not p.default_user:
            raise InvalidRequest("missing default user")
        for name in ("cidr_list", "exclude_cidr_list"):
            check_cidrs(split_names(getattr(p, name)))
        ttls = {name: seconds for name in ("ttl", "max_ttl") if (seconds := getattr(p, name))}  # Vault returns neither
        return {name: getattr(p, name) for name in _OTP_FIELDS} | ttls | {"port": p.port or _DEFAULT_PORT}
    if p.key_type != CA:
        raise InvalidRequest("invalid key type" if p.key_type else "missing key type")
    if not (p.allow_user_certificates or p.allow_host_certificates):
        raise InvalidRequest("Either 'allow_user_certificates' or 'allow_host_certificates' must be set to 'true'")
    if p.max_ttl and p.ttl > p.max_ttl:
        raise InvalidRequest('"ttl" value must be less than "max_ttl" when both are specified')
    fields = {name: getattr(p, name) for name in RoleFields.specs if name not in _OTP_ONLY_FIELDS}
    return fields | {
        "algorithm_signer": p.algorithm_signer or DEFAULT,
        "issuer_ref": p.issuer_ref or DEFAULT,
        "allowed_user_key_lengths": _parse_key_lengths(p.allowed_user_key_lengths),
    }


def reject_address_limits(p: RoleFields) -> None:
    """Raise InvalidRequest if a role for certificates has CIDR lists, unless they allow every address."""
    allowed = split_names(p.cidr_list)
    if split_names(p.exclude_cidr_list) or (allowed and "0.0.0.0/0" not in allowed):
        raise InvalidRequest(
            "cidr_list and exclude_cidr_list cannot limit certificates, so remove them. To limit the addresses from "
            "which users may connect, set source-address in default_critical_options"
        )


def _parse_key_lengths(lengths: dict[str, Any]) -> dict[str, list[int]]:
    """Normalize ``allowed_user_key_lengths`` to a list of sizes for each key type. Raises InvalidRequest if a size is
    not an integer.
    """
    try:
        return {name: COMMA_INTS.parse(sizes) for name, sizes in lengths.items()}
    except ValueError as error:
        raise InvalidRequest(f"error processing allowed_user_key_lengths: {error}") from None


def role_warnings(p: RoleFields) -> list[str]:
    """Return a warning for each type of key that is allowed but not supported, and for an unusable default user."""
    supported = {*KEY_TYPE_ALIASES, *(short for aliases in KEY_TYPE_ALIASES.values() for short in aliases)}
    warnings = [
        f"allowed_user_key_lengths: keys of type {name[:64]!r} are not supported; use rsa, ec or ed25519"
        for name in p.allowed_user_key_lengths
        if name not in supported
    ]
    is_literal = not (p.allowed_users == "*" or p.allowed_users_template or p.default_user_template)
    is_listed = set(split_names(p.default_user)) <= set(split_names(p.allowed_users))
    if p.key_type == CA and p.allow_user_certificates and is_literal and not is_listed:
        warnings.append(Advice("default_user gets no certificate, because it is not in allowed_users."))
    return warnings


def check_key(role: RoleFields, key: PublicKey) -> None:
    """Raise InvalidRequest if the role does not allow the type or size of ``key``."""
    allowed = role.allowed_user_key_lengths
    if not allowed:
        return
    sizes = [allowed[name] for name in (key.type, *KEY_TYPE_ALIASES[key.type]) if name in allowed]
    if not sizes:
        raise InvalidRequest(
            f"public_key failed to meet the key requirements: key of type {KEY_TYPE_ALIASES[key.type][0]} is not "
            "allowed"
        )
    has_one_size = (key.type in allowed and key.type != "ssh-rsa") or "ed25519" in key.type
    if not has_one_size and not any(key.bits in allowed_bits for allowed_bits in sizes):
        raise InvalidRequest(f"public_key failed to meet the key requirements: key is of an invalid size: {key.bits}")


def split_names(text: str) -> Sequence[str]:
    """Split a comma-separated string into its distinct non-empty items, in order."""
    return tuple(dict.fromkeys(name for item in text.split(",") if (name := item.strip())))
