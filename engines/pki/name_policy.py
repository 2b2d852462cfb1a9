"""Checks the names that a client requests against a role.

A name that is neither a host nor an e-mail address can only be a common name, and only if the role allows it.
"""

import ipaddress
import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase

from ...common.errors import InvalidRequest
from ...common.formats.cidr import address_in
from ...framework.leniency import is_compared_with_vault, vault_would_reject
from .names import HOST_LABEL, Address, Names, alternative_names, email_address, host_name, ip_address, parse_other_sans
from .role_fields import RoleFields

_GLOB_LABEL = r"(?!-)[a-z0-9-]*\*[a-z0-9-]*(?<!-)"
_HOST_OR_GLOB = re.compile(rf"(?:{_GLOB_LABEL}\.)?{HOST_LABEL}(?:\.{HOST_LABEL})*", re.IGNORECASE | re.ASCII)
_LOCAL_HOSTS = ("localhost", "*.localhost", "localdomain")


def check(
    names: Names, role: RoleFields, domains: Sequence[str], uri_patterns: Sequence[str], display_name: str
) -> None:
    """Raise InvalidRequest for the first name that ``role`` does not allow.

    ``domains`` and ``uri_patterns`` are the role's, with identity templates expanded. ``display_name`` is the token's.
    """
    if role.require_cn and not names.common_name:
        raise InvalidRequest(
            'the common_name field is required, or must be provided in a CSR with "use_csr_common_name" set to true, '
            'unless "require_cn" is set to false'
        )
    if names.common_name and not _is_common_name_allowed(names.common_name, role, domains, display_name):
        raise InvalidRequest(f"common name {names.common_name[:256]} not allowed by this role")
    for host in names.hosts:
        if not is_name_allowed(host, role, domains, display_name):
            raise InvalidRequest(f"subject alternate name {host} not allowed by this role")
    for email in names.emails:
        if not is_name_allowed(email, role, domains, display_name):
            raise InvalidRequest(f"email address {email} not allowed by this role")
    if is_compared_with_vault() and not (role.allow_any_name or role.allow_glob_domains):
        for host in (names.common_name, *names.hosts):
            # Vault ignores letter case in a bare domain, but not in the suffix of a subdomain.
            suffixes = [f".{domain}" for domain in domains if host.lower().endswith(f".{domain.lower()}")]
            is_bare = role.allow_bare_domains and host.lower() in map(str.lower, domains)
            if suffixes and not is_bare and not host.endswith(tuple(suffixes)):
                vault_would_reject("a name matches allowed_domains only if letter case is ignored")
    check_ip_sans(names, role)
    _check_uris(names, uri_patterns)
    _check_other_sans(names, role)
    for text, patterns, message in (
        (names.serial_number, role.allowed_serial_numbers, "serial_number {} not allowed by this role"),
        *((user_id, role.allowed_user_ids, "user_id {} is not allowed by this role") for user_id in names.user_ids),
    ):
        if text and not any(fnmatchcase(text, _escape_glob(pattern)) for pattern in patterns):
            raise InvalidRequest(message.format(text[:128]))


def check_server_names(names: Names, role: RoleFields, server_names: Iterable[str]) -> None:
    """Raise InvalidRequest if a certificate could impersonate the server under a name that its role does not list.

    No general permission is enough, because clients such as Terraform send ``allow_ip_sans`` and ``allow_localhost``
    without being asked to. A template or a glob pattern is a general permission too.
    """
    domains = [domain for domain in role.allowed_domains if not (role.allow_glob_domains and "*" in domain)]
    networks = (ipaddress.ip_network(cidr, strict=False) for cidr in role.allowed_ip_sans_cidr if "/" in cidr)
    single_addresses = [str(network[0]) for network in networks if network.num_addresses == 1]
    listed = {*map(_spelling, (*domains, *role.allowed_ip_sans_cidr, *single_addresses))}
    requested = (names.common_name, *names.hosts, *map(str, names.addresses))
    if name := impersonating_name((name for name in requested if _spelling(name) not in listed), server_names):
        setting = "allowed_ip_sans_cidr" if ip_address(name) else "allowed_domains, without allow_glob_domains"
        raise InvalidRequest(
            f"a certificate for {name} could impersonate this server, so the role must list that in {setting}"
        )


def impersonating_name(names: Iterable[str], server_names: Iterable[str]) -> str:
    """Return the first of ``names`` that a TLS client would accept for one of ``server_names``, or ""."""
    protected = set(map(_spelling, server_names))
    return next((name for name in map(_spelling, names) if any(_covers(name, other) for other in protected)), "")


def _spelling(name: str) -> str:
    """Return the same text for all spellings that a TLS client may take for one name or address."""
    address = ip_address(name)
    return str(getattr(address, "ipv4_mapped", None) or address or host_name(name) or name).lower().removesuffix(".")


def _covers(name: str, server_name: str) -> bool:
    """A wildcard stands for one label, or for a part of one."""
    return name.count(".") == server_name.count(".") and fnmatchcase(server_name, _escape_glob(name))


def without_forbidden(
    names: Names, role: RoleFields, domains: Sequence[str], uri_patterns: Sequence[str], display_name: str
) -> Names:
    """Leave out the host names, e-mail addresses, IP addresses and URIs that ``check`` would reject, with a warning."""
    names = names.without_invalid_hosts() if role.enforce_hostnames else names
    texts = (*names.hosts, *names.emails)
    forbidden: list[object] = [text for text in texts if not is_name_allowed(text, role, domains, display_name)]
    forbidden += [address for address in names.addresses if not _is_address_allowed(address, role)]
    forbidden += [uri for uri in names.uris if not _is_uri_allowed(uri, uri_patterns)]
    warnings = [f"{str(name)[:256]!r} was left out: the role does not allow it" for name in forbidden]
    omitted = set(forbidden)
    return replace(
        names,
        hosts=tuple(host for host in names.hosts if host not in omitted),
        emails=tuple(email for email in names.emails if email not in omitted),
        addresses=tuple(address for address in names.addresses if address not in omitted),
        uris=tuple(uri for uri in names.uris if uri not in omitted),
        warnings=(*names.warnings, *warnings),
    )


def _is_address_allowed(address: Address, role: RoleFields) -> bool:
    networks = role.allowed_ip_sans_cidr
    return role.allow_ip_sans and (not networks or address_in(str(address), networks))


def _is_uri_allowed(uri: str, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(uri, _escape_glob(pattern)) for pattern in patterns)


def _is_common_name_allowed(name: str, role: RoleFields, domains: Sequence[str], display_name: str) -> bool:
    """Return whether the role allows ``name`` as a common name, given its ``cn_validations`` and the allowed
    ``domains``. ``display_name`` is that of the caller's token. Unless validation is disabled, a trailing dot raises
    InvalidRequest.
    """
    validations = role.cn_validations
    if "disabled" in validations:
        return True
    if "@" in name:
        if "email" not in validations or (not email_address(name) and role.enforce_hostnames):
            return False
    elif "hostname" not in validations:
        return False
    if name.endswith("."):
        raise InvalidRequest(f"the common name {name[:256]} ends in a dot, which is not allowed in certificates")
    return is_name_allowed(name, role, domains, display_name)


def compare_alt_names(text: str, role: RoleFields | None = None) -> None:
    """Record what Vault rejects in ``alt_names``, where it takes an IP address for a DNS name. A CA has no role."""
    if not is_compared_with_vault():
        return
    sans = alternative_names(text.split(","))
    is_invalid = any("_" in name or ":" in name for name in (*sans.hosts, *map(str, sans.addresses)))
    vault_would_reject("alt_names has a name that is not a valid DNS name", when=is_invalid or bool(sans.warnings))
    if role and not all(is_name_allowed(str(address), role, role.allowed_domains, "") for address in sans.addresses):
        vault_would_reject("an IP address belongs in ip_sans, and not in alt_names")


def is_name_allowed(name: str, role: RoleFields, domains: Sequence[str], display_name: str) -> bool:
    """Return whether ``role`` allows a host name, or the host of an e-mail address."""
    _, at, host = name.rpartition("@")
    if not host.isascii():
        host = host_name(host) or host
    if role.enforce_hostnames and not _HOST_OR_GLOB.fullmatch(host) and ip_address(host) is None:
        return False
    if "*" in host and not at and not role.allow_wildcard_certificates:
        return False
    if role.allow_any_name:
        return True
    host, full_name = host.lower(), name.lower()
    allowed_domains = [domain.lower() for domain in domains]
    if _is_ambiguous(name):  # Its domain does not matter if the role lists the whole name, or allows every domain.
        is_listed = role.allow_bare_domains and full_name in allowed_domains
        is_own = role.allow_token_displayname and bool(display_name) and full_name == display_name.lower()
        return is_listed or is_own or (role.allow_glob_domains and "*" in allowed_domains)
    if role.allow_localhost and _matches_domain(host, _LOCAL_HOSTS, bare=True, below=role.allow_subdomains):
        return True
    if role.allow_token_displayname and display_name:
        if full_name == display_name.lower():
            return True
        if role.allow_subdomains and host.endswith("." + display_name.lower()):
            return True
    if role.allow_bare_domains and at and full_name in allowed_domains:
        return True
    if _matches_domain(host, allowed_domains, bare=role.allow_bare_domains, below=role.allow_subdomains):
        return True
    if not role.allow_glob_domains:
        return False
    # The client chooses the local part of an e-mail address, so a pattern is matched against the whole address only if
    # it contains an @.
    return any(
        fnmatchcase(full_name if "@" in pattern else host, _escape_glob(pattern))
        for pattern in allowed_domains
        if "*" in pattern
    )


def _is_ambiguous(name: str) -> bool:
    """Return whether clients could disagree about the domain of a name, even if it need not be a valid host name.

    That is so if it has several ``@``, or any ``*`` besides one in the first label of a host.
    """
    mailbox, at, host = name.rpartition("@")
    allowed_stars = 1 if "*" in host.partition(".")[0] and not at else 0
    return "@" in mailbox or host.count("*") > allowed_stars


def _matches_domain(host: str, domains: Iterable[str], *, bare: bool, below: bool) -> bool:
    """Return whether ``host`` equals one of ``domains`` (if ``bare``) or is a subdomain of one (if ``below``)."""
    return any((bare and host == domain) or (below and host.endswith("." + domain)) for domain in domains if domain)


def _escape_glob(pattern: str) -> str:
    """Escape ``pattern`` for fnmatch, so that only ``*`` has a special meaning."""
    return pattern.replace("[", "[[]").replace("?", "[?]")


def check_ip_sans(names: Names, role: RoleFields) -> None:
    """Raise InvalidRequest if the role does not allow one of the requested IP SANs."""
    if names.addresses and not role.allow_ip_sans:
        raise InvalidRequest(
            f"IP Subject Alternative Names are not allowed in this role, but was provided via {names.source}"
        )
    for address in names.addresses:
        if not _is_address_allowed(address, role):
            raise InvalidRequest(f'the IP address "{address}" is not allowed in this role')


def _check_uris(names: Names, patterns: Sequence[str]) -> None:
    """Raise InvalidRequest unless every requested URI SAN matches one of the glob ``patterns``."""
    if names.uris and not patterns:
        raise InvalidRequest(
            f"URI Subject Alternative Names are not allowed in this role, but were provided via {names.source}"
        )
    for uri in names.uris:
        if not _is_uri_allowed(uri, patterns):
            raise InvalidRequest(
                f"URI Subject Alternative Names were provided via {names.source} which are not valid for this role"
            )


def _check_other_sans(names: Names, role: RoleFields) -> None:
    """Raise InvalidRequest unless ``allowed_other_sans`` allows the OID and value of every otherName SAN."""
    if "*" in role.allowed_other_sans:
        return
    allowed = parse_other_sans(role.allowed_other_sans, "allowed_other_sans")
    for other_san in names.others:
        patterns = [rule.value for rule in allowed if rule.oid == other_san.oid]
        if not patterns:
            raise InvalidRequest(f"other SAN OID {other_san.oid} not allowed by this role")
        if not any(fnmatchcase(other_san.value, _escape_glob(pattern)) for pattern in patterns):
            raise InvalidRequest(f"other SAN {other_san.value[:128]} not allowed for OID {other_san.oid} by this role")
