"""Migrates CAs, roles, certificates and revocations from Vault and OpenBao.

Stored durations are in nanoseconds, except in ``config/crl``. Revoked certificates are not indexed by issuer, so the
issuer of each is derived from the certificate itself.
"""

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_network
from typing import TYPE_CHECKING, Any

import orjson
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_public_key

from ...common.clock import parse_rfc3339
from ...common.durations import format_duration
from ...framework.adoption import NewMount, OldMount, report_unknown, seconds, skip_on_error
from ...framework.formats.base64text import decode
from ...framework.storage import View
from ...framework.stored_record import to_stored
from ...framework.toolkit.cel.roles import CEL_ROLES, stored_program
from ...framework.wire import SECONDS
from . import pem
from .acme.adoption import adopt_acme
from .aia import Urls
from .authorities import USAGES, Authorities, Issuer, Key, new_key, without_crl_signing
from .crl_store import DEFAULTS
from .crl_store import SETTINGS as CRL_SETTINGS
from .imports import merge_bundle
from .issuers import URL_FIELDS
from .lenient_der import load_certificate
from .revocation_records import COPY, Revocation
from .revocation_store import certificate_for_record, index_folders
from .role_fields import FIELDS, RoleFields, validate_and_fill_defaults
from .store import CERTIFICATES, CLUSTER, CRLS, REVOKED, ROLES, URLS, storage_name
from .tidy import AutoTidyFields

if TYPE_CHECKING:
    from .pki import Pki

_USAGES = {"issuing-certificates": 2, "crl-signing": 4, "ocsp-signing": 8, "read-only": 0}
_NOT_AFTER = {0: "err", 1: "truncate", 2: "permit", 3: "always_enforce_err"}
_ALGORITHMS = {
    4: "SHA256WithRSA", 5: "SHA384WithRSA", 6: "SHA512WithRSA", 10: "ECDSAWithSHA256", 11: "ECDSAWithSHA384",
    12: "ECDSAWithSHA512", 13: "SHA256WithRSAPSS", 14: "SHA384WithRSAPSS", 15: "SHA512WithRSAPSS", 16: "Ed25519",
}  # fmt: skip
"""Signature algorithms by their numbers in Go's package crypto/x509."""
_TTLS = (("ttl", "ttl_duration", "lease"), ("max_ttl", "max_ttl_duration", "lease_max"))
_LISTS = (
    ("allowed_domains", "allowed_domains_list"), ("key_usage", "key_usage_list"),
    ("ext_key_usage", "extended_key_usage_list"), ("ou", "ou_list"), ("organization", "organization_list"),
)  # fmt: skip
"""Role settings, each with the names under which Vault versions have stored it."""
_KNOWN_ROLE_FIELDS = {
    *FIELDS, *(name for names in (*_TTLS, *_LISTS) for name in names), "issuer", "name",
    "allow_base_domain", "allowed_base_domain",  # Legacy fields that allow fewer names than allowed_domains.
    "no_store_metadata",  # only Vault Enterprise stores metadata
}  # fmt: skip


async def adopt(engine: Pki, old: OldMount, new: NewMount) -> None:
    """Migrate the Vault or OpenBao PKI mount ``old`` to ``new``, and report entries that cannot be converted."""
    authorities = await _convert_authorities(old, new)

    async def save(storage: View) -> None:
        engine.save_authorities(storage, authorities)

    await new.run(save)
    await _adopt_settings(engine, old, new)
    for storage_key in old.keys("role/"):
        name = storage_key.removeprefix("role/")
        with skip_on_error(new, f"roles/{name}"):
            stored = old.json(storage_key)
            report_unknown(new, f"roles/{name}", stored, _KNOWN_ROLE_FIELDS)
            await new.put(ROLES + name, orjson.dumps(_convert_role(stored)))
    for storage_key in old.keys("cel/role/"):
        name = storage_key.removeprefix("cel/role/")
        with skip_on_error(new, f"cel/roles/{name}"):
            stored = old.json(storage_key)
            program = stored.get("validation_program") or stored["cel_program"]
            program = stored_program(program, {"now", *engine.schema.names})
            await new.put(CEL_ROLES + name, orjson.dumps(program))
    for storage_key in old.keys("certs/"):
        await new.put(CERTIFICATES + storage_name(storage_key.removeprefix("certs/")), old.get(storage_key) or b"")
    await _adopt_revocations(authorities, old, new)
    revoked = (storage_key.replace("revoked/", "certs/", 1) for storage_key in old.keys("revoked/"))
    stored = sum(1 for _ in old.keys("certs/")) + sum(old.get(storage_key) is None for storage_key in revoked)
    await new.count("certificates", stored, CERTIFICATES)
    await new.run(engine.catch_up)
    await adopt_acme(engine, authorities, old, new)


async def _convert_authorities(old: OldMount, new: NewMount) -> Authorities:
    """Read the issuers, keys and defaults of the old mount, or its legacy CA bundle if it has no issuers. Entries that
    cannot be converted are skipped and reported on ``new``.
    """
    keys: dict[str, Key] = {}
    for id_ in old.names("config/key/"):
        with skip_on_error(new, f"key/{id_}"):
            keys[id_] = await _convert_key(old.json(f"config/key/{id_}"))
    issuers: dict[str, Issuer] = {}
    for id_ in old.names("config/issuer/"):
        with skip_on_error(new, f"issuer/{id_}"):
            issuers[id_] = _convert_issuer(old.json(f"config/issuer/{id_}"), keys)
    # Legacy layout from before mounts had multiple issuers.
    if not issuers and (bundle := old.json("config/ca_bundle")):
        with skip_on_error(new, "config/ca"):
            parts = [bundle["private_key"], bundle["certificate"], *(bundle.get("ca_chain") or ())]
            return merge_bundle(Authorities(), await pem.bundle("\n".join(parts)))[0]
    defaults = old.json("config/issuers") or {}
    return Authorities(
        issuers,
        keys,
        defaults.get("default") or "",
        (old.json("config/keys") or {}).get("default") or "",
        bool(defaults.get("default_follows_latest_issuer")),
    )


async def _convert_key(stored: Mapping[str, Any]) -> Key:
    """Convert a CA key as the old server stored it: either a PEM private key, or a reference to an external key with
    its public key.
    """
    if reference := stored.get("external_key_ref"):
        public = load_pem_public_key(stored["public_key"].encode())
        spki = public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        return Key(stored["id"], stored["name"], b"", reference, spki)
    return new_key(stored["id"], stored["name"], await pem.private_key(stored["private_key"]))


def _convert_issuer(stored: Mapping[str, Any], keys: Mapping[str, Key]) -> Issuer:
    """Convert an issuer as the old server stored it. It is linked to its key only if that is in ``keys``, and loses the
    CRL signing usage if it may not sign CRLs.
    """
    urls = stored.get("aia_uris")
    usage = tuple(name for name in USAGES if stored["usage"] & _USAGES[name] == _USAGES[name])
    issuer = Issuer(
        stored["id"],
        stored["name"],
        pem.certificate(stored["certificate"]).public_bytes(Encoding.DER),
        stored["key_id"] if stored["key_id"] in keys else "",
        _NOT_AFTER.get(stored.get("not_after_behavior") or 0, "err"),
        tuple(stored.get("manual_chain") or ()),
        usage,
        _ALGORITHMS.get(stored.get("revocation_signature_algorithm") or 0, ""),
        _convert_urls(urls) if urls else None,
        _revocation_time(stored) if stored.get("revoked") else 0.0,
    )
    return issuer if issuer.may_sign_crls else replace(issuer, usage=without_crl_signing(usage))


def _convert_urls(stored: Mapping[str, Any]) -> Urls:
    """Convert the AIA, CRL and OCSP URLs of a mount or an issuer as the old server stored them."""
    lists = {name: tuple(stored.get(name) or ()) for name in URL_FIELDS}
    return Urls(**lists, templates=bool(stored.get("enable_templating")))


def _revocation_time(stored: Mapping[str, Any]) -> float:
    """Return the revocation time in seconds since the epoch. Old entries have only whole seconds."""
    exact = parse_rfc3339(stored.get("revocation_time_utc") or "0001-01-01T00:00:00Z")
    return exact if exact > 0 else float(stored["revocation_time"])


async def _adopt_settings(engine: Pki, old: OldMount, new: NewMount) -> None:
    """Migrate the mount's URL, cluster, CRL and auto-tidy settings, and schedule auto-tidy accordingly."""
    if urls := old.json("urls"):
        await new.put(URLS, to_stored(_convert_urls(urls)))
    if cluster := old.json(CLUSTER):
        await new.put(CLUSTER, orjson.dumps({name: cluster.get(name) or "" for name in ("path", "aia_path")}))
    if crls := old.json("config/crl"):
        crl_settings = {name: crls[name] for name in DEFAULTS if crls.get(name) not in (None, "")}
        await new.put(CRL_SETTINGS, orjson.dumps(crl_settings))
    if auto_tidy := old.json("config/auto-tidy"):
        settings = vars(AutoTidyFields.load({}, {})[0])
        for name in AutoTidyFields.specs:
            value = auto_tidy.get(name)
            if value is not None:
                in_nanoseconds = name.endswith(("_buffer", "_duration"))
                settings[name] = seconds(value) if in_nanoseconds else value
        settings["pause_duration"] = format_duration(int(settings["pause_duration"]))
        tidy_settings = {name: settings[name] for name in AutoTidyFields.specs}

        async def schedule(storage: View) -> None:
            engine.schedule_tidying(storage, tidy_settings, 0.0)

        await new.run(schedule)


def _convert_role(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a stored Vault role to role fields. Raises InvalidRequest if it is invalid.

    Very old roles store lists as comma-separated strings, and durations as strings.
    """
    values = {
        name: seconds(value) if spec.wire is SECONDS and isinstance(value, int) else value
        for name, spec in RoleFields.specs.items()
        if (value := stored.get(name)) not in (None, "", [])
    }
    values["issuer_ref"] = stored.get("issuer")
    for name, duration, older in _TTLS:
        values[name] = seconds(stored.get(duration)) or stored.get(name) or stored.get(older) or 0
    for name, listed in _LISTS:
        values[name] = stored.get(listed) or stored.get(name) or []
    values["allowed_ip_sans_cidr"] = [_convert_cidr(cidr) for cidr in stored.get("allowed_ip_sans_cidr") or ()]
    role, _ = RoleFields.load({name: value for name, value in values.items() if value is not None}, {})
    fields = {name: getattr(role, name) for name in FIELDS}
    validate_and_fill_defaults(fields)
    return fields


def _convert_cidr(stored: Mapping[str, str] | str) -> str:
    """Return a stored network in CIDR notation. OpenBao may store it as an address string and a binary mask."""
    if isinstance(stored, str):
        return stored
    bits = int.from_bytes(decode(stored["Mask"])).bit_count()
    return str(ip_network(f"{stored['IP']}/{bits}", strict=False))


async def _adopt_revocations(authorities: Authorities, old: OldMount, new: NewMount) -> None:
    """Migrate the revoked certificates, mark the CRLs of their CAs for rebuilding, and carry over the CRL numbers.
    Entries that cannot be converted are skipped and reported.
    """
    changed: dict[str, str] = {}
    for storage_key in old.keys("revoked/"):
        name = storage_name(storage_key.removeprefix("revoked/"))
        with skip_on_error(new, f"cert/{name}"):
            stored = old.json(storage_key)
            der = decode(stored["certificate_bytes"])
            certificate = load_certificate(der)
            folders = index_folders(authorities, certificate)
            if (stored_der := old.get(storage_key.replace("revoked/", "certs/", 1))) is None:
                await new.put(CERTIFICATES + name, der)
            own_certificate = certificate_for_record(certificate, folders[0], is_stored=stored_der in (None, der))
            revocation = Revocation(_revocation_time(stored), folders[0], 0, own_certificate)
            await new.put(REVOKED + name, Revocation.encode_record([revocation]))
            for folder in folders:
                value = revocation.index_value if folder == revocation.authority else COPY
                await new.put(revocation.index_key(name, folder), value)
                changed[folder] = name
    for authority, name in changed.items():
        await new.put(f"{CRLS}{authority}/changed", name.encode())
    await _continue_crl_numbers(authorities, old, new)


async def _continue_crl_numbers(authorities: Authorities, old: OldMount, new: NewMount) -> None:
    """Carry over each CA's CRL number, because clients reject a CRL whose number is lower than the one they have."""
    stored = old.json("crls/config") or {}
    numbers: dict[str, int] = {}
    for id_, crl in (stored.get("issuer_id_crl_map") or {}).items():
        if id_ in authorities.issuers:
            authority = authorities.issuers[id_].authority
            number = (stored.get("crl_number_map") or {}).get(crl) or 0
            numbers[authority] = max(number, numbers.get(authority, 0))
    for authority, number in numbers.items():
        await new.put(f"{CRLS}{authority}/state", orjson.dumps({"number": number, "settings": []}))
