"""``pki``: issue and reissue intermediate CAs in one step, and check which issuer signed which."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from .. import pairs, values
from ..command import Arity, Command, Group, Lazy
from ..errors import CommandError
from ..flags import Flag
from ..http.client import ClientError, normalize_path
from ..invocation import Invocation

if TYPE_CHECKING:
    from cryptography import x509

_ISSUER_PATH = re.compile(r"/?(?P<mount>.+)/issuer/[^/]+")
_CRITERIA = {  # flags, with the fields of verify-sign that they require
    "subject_match": "subject_match",
    "key_id_match": "key_id_match",
    "direct_sign": "signature_match",
    "indirect_sign": "trust_match",
    "path_match": "path_match",
}


def issue(run: Invocation) -> int:
    """Create an intermediate CA in a mount, signed by the parent issuer."""
    if len(run.args) < 3:
        raise CommandError(
            f"Not enough arguments (expected an issuer, a mount and at least one K=V, got {len(run.args)})", 1
        )
    parent, child, *rest = run.args
    return _create_intermediate(run, parent, child, _parse_options(rest))


def reissue(run: Invocation) -> int:
    """Create an intermediate CA with the settings of a template issuer, overridden by the K=V arguments."""
    if len(run.args) < 3:
        raise CommandError(f"Not enough arguments (expected two issuers and a mount, got {len(run.args)})", 1)
    parent, template, child, *rest = run.args
    with _handle_errors(f"Error reading the template {template}"):
        template_options = _params_from_certificate(_parse_certificate(_read_issuer(run, template)))
    if run.flags.get_string("type") != "internal":
        del template_options["key_type"], template_options["key_bits"]  # the key exists already
    return _create_intermediate(run, parent, child, template_options | _parse_options(rest))


def _parse_options(arguments: list[str]) -> dict[str, Any]:
    """Parse ``key=value`` arguments into a dict. Raises CommandError if one is malformed."""
    try:
        return pairs.parse(arguments)
    except pairs.PairError as e:
        raise CommandError(f"Failed to parse K=V data: {e}", 1) from e


def _create_intermediate(run: Invocation, parent: str, child: str, options: dict[str, Any]) -> int:
    """Create an intermediate in the mount ``child``, signed by the issuer ``parent``, and print it."""
    if not _ISSUER_PATH.fullmatch(parent):
        raise CommandError(f"{parent} is not an issuer path, such as /pki/issuer/default", 1)
    parent, child, client = normalize_path(parent)[1:], normalize_path(child)[1:], run.client
    with _handle_errors(f"Error reading the issuer {parent}"):
        parent_issuer = _read_issuer(run, parent)
    name, parent_name = run.flags.get_string("issuer_name"), parent_issuer.get("issuer_name") or ""
    with _handle_errors(f"Error listing the issuers of {child}"):
        issuers = _data(client.list(f"{child}/issuers")).get("key_info") or {}
    existing_names = {issuer["issuer_name"] for issuer in issuers.values()}
    if name and name in existing_names:
        raise CommandError(f"{child} already has an issuer named {name}: choose another -issuer_name", 1)
    with _handle_errors(f"Error generating a key and a CSR at {child}"):
        generated = _data(client.write(f"{child}/intermediate/generate/{run.flags.get_string('type')}", options))
    with _handle_errors(f"Error signing the CSR with {parent}"):
        signed = _data(client.write(f"{parent}/sign-intermediate", options | {"csr": generated.get("csr")}))
    with _handle_errors(f"Error importing the new certificate into {child}"):
        issuer_id = _import_certificates(run, child, str(signed.get("certificate")), name)
    with _handle_errors(f"Error importing the certificates of {parent} into {child}"):
        chain = "\n".join(parent_issuer.get("ca_chain") or [parent_issuer["certificate"]])
        _import_certificates(run, child, chain, "" if parent_name in {name, *existing_names} else parent_name)
    with _handle_errors(f"Error reading the new issuer of {child}"):
        response = run.echoing_client.read(f"{child}/issuer/{issuer_id}")
    return run.print_secret(response or {})


def _import_certificates(run: Invocation, mount: str, pem: str, name: str) -> str:
    """Import PEM certificates into ``mount``, and return the ID of the first issuer. If it is new, name it ``name``."""
    result = _data(run.client.write(f"{mount}/issuers/import/cert", {"pem_bundle": pem}))
    imported = result.get("imported_issuers") or []
    if imported and name:
        run.client.patch(f"{mount}/issuer/{imported[0]}", {"issuer_name": name})
    return str((imported or result.get("existing_issuers") or [""])[0])


def _params_from_certificate(certificate: x509.Certificate) -> dict[str, Any]:
    """Return the request parameters that reproduce the subject, SANs, constraints and key type of a certificate."""
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric import ec, rsa
    from cryptography.x509.oid import NameOID

    def subject(oid: x509.ObjectIdentifier) -> list[str]:
        return [str(attribute.value) for attribute in certificate.subject.get_attributes_for_oid(oid)]

    def names(kind: Any) -> str:
        return ",".join(map(str, sans.get_values_for_type(kind))) if sans else ""

    sans = _get_extension(certificate, x509.SubjectAlternativeName)
    basic_constraints = _get_extension(certificate, x509.BasicConstraints)
    key, common_name = certificate.public_key(), "".join(subject(NameOID.COMMON_NAME)[:1])
    hosts = ",".join(filter(None, (names(x509.DNSName), names(x509.RFC822Name))))
    lifetime = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    return {
        "common_name": common_name,
        "alt_names": hosts,
        "ip_sans": names(x509.IPAddress),
        "uri_sans": names(x509.UniformResourceIdentifier),
        "exclude_cn_from_sans": common_name not in hosts.split(","),
        "ou": subject(NameOID.ORGANIZATIONAL_UNIT_NAME),
        "organization": subject(NameOID.ORGANIZATION_NAME),
        "country": subject(NameOID.COUNTRY_NAME),
        "locality": subject(NameOID.LOCALITY_NAME),
        "province": subject(NameOID.STATE_OR_PROVINCE_NAME),
        "street_address": subject(NameOID.STREET_ADDRESS),
        "postal_code": subject(NameOID.POSTAL_CODE),
        "serial_number": "".join(subject(NameOID.SERIAL_NUMBER)[:1]),
        **_name_constraint_params(certificate),
        "max_path_length": -1
        if basic_constraints is None or basic_constraints.path_length is None
        else basic_constraints.path_length,
        "ttl": int(lifetime.total_seconds()),
        "key_type": "rsa"
        if isinstance(key, rsa.RSAPublicKey)
        else "ec"
        if isinstance(key, ec.EllipticCurvePublicKey)
        else "ed25519",
        "key_bits": getattr(key, "key_size", 0),
    }


def _name_constraint_params(certificate: x509.Certificate) -> dict[str, list[str]]:
    """Return the request parameters for the name constraints of a certificate, such as ``permitted_dns_domains``."""
    from cryptography import x509

    kinds = {
        "dns_domains": x509.DNSName, "ip_ranges": x509.IPAddress, "email_addresses": x509.RFC822Name,
        "uri_domains": x509.UniformResourceIdentifier,
    }  # fmt: skip
    constraints = _get_extension(certificate, x509.NameConstraints)
    params = {
        f"{side}_{name}": [
            str(subtree.value)
            for subtree in getattr(constraints, f"{side}_subtrees", ()) or ()
            if type(subtree) is kind
        ]
        for side in ("permitted", "excluded")
        for name, kind in kinds.items()
    }
    return {name: values for name, values in params.items() if values}


def verify_sign(run: Invocation) -> int:
    """Print the checks that show whether the first issuer signed the second."""
    issuer, issued = run.args
    with _handle_errors(f"Failed to read issuer {issuer}"):
        parent_issuer = _read_issuer(run, issuer)
    with _handle_errors(f"Failed to read issuer {issued}"):
        relation = _compare_issuers(parent_issuer, _read_issuer(run, issued))
    if not run.is_table:
        return run.print_data(dict(sorted(relation.items())))
    run.echo(f"issuer:{issuer}\nissued:{issued}\n")
    return run.print_table(
        [(name, values.to_text(value)) for name, value in relation.items()], ("field", "value")
    ) or run.echo("\n")


def list_intermediates(run: Invocation) -> int:
    """Print, for each candidate issuer, whether it matches the parent on all the criteria selected by flags."""
    if not run.args:
        raise CommandError("Not enough arguments (expected a possible issuer, got nothing)", 1)
    parent, *children = run.args
    with _handle_errors(f"Failed to read issuer {parent}"):
        parent_issuer = _read_issuer(run, parent)
    criteria = [field for flag, field in _CRITERIA.items() if run.flags.get_bool(flag)]
    matches = {}
    for path in _issuer_paths(run, children):
        with _handle_errors(f"Failed to read issuer {path}"):
            relation = _compare_issuers(parent_issuer, _read_issuer(run, path))
        matches[path] = all(relation[field] for field in criteria)
    if not run.is_table:
        return run.print_data(dict(sorted(matches.items())))
    rows = [(path, values.to_text(match)) for path, match in matches.items()]
    return run.print_table(rows, ("intermediate", "match?")) or run.echo("\n")


def _issuer_paths(run: Invocation, paths: list[str]) -> Iterator[str]:
    """Yield the paths of the issuers at ``paths``, which are issuers or mounts. The default is all pki mounts."""
    if not paths:
        with _handle_errors("Failed to list the mounts"):
            mounts = run.client.read_entries("sys/mounts")
        paths = [path for path, mount in sorted(mounts.items()) if mount.get("type") == "pki"]
    for path in paths:
        normalized = normalize_path(path)[1:]
        if _ISSUER_PATH.fullmatch(normalized.removesuffix("/json")):
            yield normalized
            continue
        with _handle_errors(f"Failed to list the issuers of {normalized}"):
            data = _data(run.client.list(f"{normalized}/issuers"))
        for issuer_id in data.get("keys") or ():
            name = ((data.get("key_info") or {}).get(issuer_id) or {}).get("issuer_name")
            yield f"{normalized}/issuer/{name if name and run.flags.get_bool('use_names') else issuer_id}"


def _compare_issuers(parent_issuer: Mapping[str, Any], child_issuer: Mapping[str, Any]) -> dict[str, bool]:
    """Check whether one issuer signed another, and return the result of each test, such as ``signature_match``."""
    from cryptography import x509

    parent, child = _parse_certificate(parent_issuer), _parse_certificate(child_issuer)
    chain = [x509.load_pem_x509_certificate(pem.encode()) for pem in child_issuer.get("ca_chain") or ()]
    subject_key_id, authority_key_id = (
        _get_extension(parent, x509.SubjectKeyIdentifier),
        _get_extension(child, x509.AuthorityKeyIdentifier),
    )
    return {
        "signature_match": _has_signed(parent, child),
        "path_match": parent in chain,
        "key_id_match": bool(
            subject_key_id and authority_key_id and subject_key_id.digest == authority_key_id.key_identifier
        ),
        "subject_match": parent.subject == child.issuer,
        "trust_match": _chains_to(parent, child, chain),
    }


def _chains_to(parent: x509.Certificate, child: x509.Certificate, chain: list[x509.Certificate]) -> bool:
    """Return whether signatures lead from ``child`` to ``parent``, directly or through certificates in ``chain``."""
    for _ in range(len(chain) + 1):
        if parent == child or _has_signed(parent, child):
            return True
        signer = next((candidate for candidate in chain if candidate != child and _has_signed(candidate, child)), None)
        if signer is None:
            return False
        child = signer
    return False


def _has_signed(parent: x509.Certificate, child: x509.Certificate) -> bool:
    """Return whether ``child`` was directly issued and signed by ``parent``."""
    from cryptography.exceptions import InvalidSignature

    try:
        child.verify_directly_issued_by(parent)
    except (InvalidSignature, ValueError, TypeError):
        return False
    return True


def _get_extension(certificate: x509.Certificate, kind: Any) -> Any:
    """Return the value of an extension, or None if the certificate does not have it."""
    from cryptography import x509

    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def _read_issuer(run: Invocation, path: str) -> dict[str, Any]:
    """Read an issuer from its mount. Raises ClientError if the request fails or the response has no certificate."""
    data = _data(run.client.read_strict(normalize_path(path)[1:]))
    if not isinstance(data.get("certificate"), str):
        raise ClientError("not an issuer path: the response contains no certificate")
    return data


def _parse_certificate(issuer: Mapping[str, Any]) -> x509.Certificate:
    """Parse the PEM ``certificate`` field of an issuer response. Raises ClientError if it is invalid."""
    from cryptography import x509

    try:
        return x509.load_pem_x509_certificate(issuer["certificate"].encode())
    except ValueError as e:
        raise ClientError("the server's certificate cannot be read") from e


def _data(secret: Mapping[str, Any] | None) -> dict[str, Any]:
    return (secret or {}).get("data") or {}


@contextmanager
def _handle_errors(prefix: str) -> Iterator[None]:
    """Convert a ClientError raised in the block to a CommandError with exit code 1, as the pki commands use."""
    try:
        yield
    except ClientError as e:
        raise CommandError(f"{prefix}: {e}", 1) from e


_NEW_ISSUER_FLAGS = (
    Flag("issuer_name", "string", "Name for the new issuer."),
    Flag(
        "type",
        "string",
        'Source of the new CA\'s private key: "internal" generates a key, and "existing" uses the key '
        "named by the key_ref argument.",
        default="internal",
    ),
)

PKI = Group(
    "pki",
    "Manages the certificate authorities (CAs) in PKI mounts.\n\n    $ caveau pki health-check pki",
    (
        Lazy(
            "health-check", "Check a PKI mount for problems", ".commands.pki_health:HEALTH_CHECK", in_client_file=False
        ),
        Command(
            "issue",
            issue,
            "Creates an intermediate CA in CHILD_MOUNT, signed by the issuer PARENT. The certificates of "
            "PARENT are also\n"
            "imported into CHILD_MOUNT. K=V arguments, such as common_name, configure the new "
            "certificate.\n\n    $ caveau pki issue -issuer_name=web /root/issuer/default /int/ "
            'common_name="Web CA" ttl=8760h',
            summary="Create an intermediate CA",
            usage="PARENT CHILD_MOUNT options",
            arity=None,
            flags=_NEW_ISSUER_FLAGS,
            formats=True,
        ),
        Command(
            "list-intermediates",
            list_intermediates,
            "Lists the issuers that were signed by the issuer PARENT. Each CHILD is an issuer or a "
            "mount. Without\n"
            "CHILD, all PKI mounts are searched. An issuer must meet all conditions that the flags "
            "enable.\n\n    $ caveau pki list-intermediates /root/issuer/default",
            summary="List the intermediate CAs that an issuer has signed",
            usage="PARENT [CHILD] [CHILD] [CHILD] ...",
            arity=None,
            flags=(
                Flag(
                    "direct_sign",
                    "bool",
                    "Require that the issuer was signed by the key of PARENT. The default is true.",
                    default=True,
                ),
                Flag(
                    "indirect_sign",
                    "bool",
                    "Require that PARENT is in the issuer's chain of trust. The default is true.",
                    default=True,
                ),
                Flag(
                    "key_id_match",
                    "bool",
                    "Require that the issuer's authority key ID matches the key of PARENT. The default is true.",
                    default=True,
                ),
                Flag("path_match", "bool", "Require that PARENT is in the issuer's ca_chain."),
                Flag(
                    "subject_match",
                    "bool",
                    "Require that the certificate's issuer name matches the subject of PARENT. The default is true.",
                    default=True,
                ),
                Flag("use_names", "bool", "Show issuer names instead of IDs, where available."),
            ),
            formats=True,
        ),
        Command(
            "reissue",
            reissue,
            "Creates an intermediate CA with the settings of the issuer TEMPLATE. The issuer PARENT "
            "signs the new CA.\n"
            "K=V arguments override the settings of TEMPLATE.\n\n"
            "    $ caveau pki reissue /root/issuer/default /int/issuer/web /int/ ttl=17520h",
            summary="Create an intermediate CA based on an existing one",
            usage="PARENT TEMPLATE CHILD_MOUNT options",
            arity=None,
            flags=_NEW_ISSUER_FLAGS,
            formats=True,
        ),
        Command(
            "verify-sign",
            verify_sign,
            "Shows whether the first issuer has signed the second.\n\n"
            "    $ caveau pki verify-sign root/issuer/default int/issuer/web",
            summary="Check whether one issuer has signed another",
            usage="POSSIBLE-ISSUER POSSIBLE-ISSUED",
            arity=Arity(2, 2),
            formats=True,
        ),
    ),
)
