"""Migrates ACME data from Vault and OpenBao: settings, accounts, unused EAB keys and issued certificates."""

from collections.abc import Mapping
from typing import Any

import orjson

from ....common.clock import parse_rfc3339, utc_rfc3339
from ....framework.adoption import NewMount, OldMount, skip_on_error
from ....framework.formats.base64text import decode
from ....framework.storage import View
from ....framework.stored_record import to_stored
from .. import pem
from ..authorities import Authorities
from ..lenient_der import load_certificate
from ..store import storage_name
from .config import CONFIG, AcmeSettings
from .exchange import account_index_key
from .jws import json_object, public_jwk
from .orders import OrderRoutes
from .records import VALID, Account, Certificate, EabKey, Order

_ACCOUNTS, _EAB = "acme/accounts/", "acme/eab/"
_NANOSECONDS_PER_SECOND = 1_000_000_000


async def adopt_acme(engine: OrderRoutes, authorities: Authorities, old: OldMount, new: NewMount) -> None:
    """Migrate the ACME data of the mount ``old`` to ``new``. Orders without a certificate are reported and skipped."""
    if stored := old.json("config/acme"):
        settings = _convert_settings(stored)
        await new.put(CONFIG, orjson.dumps(settings))
        if settings.challenge_permitted_ip_ranges or settings.challenge_excluded_ip_ranges:
            new.warn(
                "config/acme",
                "the addresses in challenge_permitted_ip_ranges and challenge_excluded_ip_ranges were "
                "migrated, but loopback, link-local and the server's own addresses must also be listed "
                "in allowed_addresses",
            )
    for storage_key in old.keys(_EAB):
        with skip_on_error(new, f"eab/{storage_key.removeprefix(_EAB)}"):
            key = _convert_eab_key(storage_key.removeprefix(_EAB), old.json(storage_key))
            await new.put(key.key, to_stored(key))
    unfinished = 0
    for id_ in old.names(_ACCOUNTS):
        if id_.endswith("/"):
            continue  # This prefix holds the account's orders.
        with skip_on_error(new, f"acme/account/{id_}"):
            account = _convert_account(id_, old.json(_ACCOUNTS + id_))
            await new.put(account.key, to_stored(account))
            await new.put(account_index_key(account.directory, account.jwk), id_.encode())
        for storage_key in old.keys(f"{_ACCOUNTS}{id_}/orders/"):
            with skip_on_error(new, f"acme/order/{storage_key.rpartition('/')[2]}"):
                stored = old.json(storage_key)
                if stored["status"] != VALID or not stored.get("cert-serial-number"):
                    unfinished += 1
                    continue
                order = _convert_order(id_, storage_key.rpartition("/")[2], stored, authorities, old)

                async def save(storage: View, order: Order = order) -> None:
                    engine.save_order(storage, order)
                    names = [identifier["value"] for identifier in order.identifiers]
                    Certificate(order.serial, order.account, names).save(storage)

                await new.run(save)
    if unfinished:
        new.warn(
            "acme/new-order", f"{unfinished} orders without a certificate were skipped: their clients must order again"
        )


def _convert_settings(stored: Mapping[str, Any]) -> AcmeSettings:
    """Convert the ACME configuration as the old server stored it, with ``max_ttl`` changed from nanoseconds to
    seconds.
    """
    return AcmeSettings(
        enabled=bool(stored.get("enabled")),
        allowed_issuers=tuple(stored.get("allowed_issuers=") or stored.get("allowed_issuers") or ()),
        allowed_roles=tuple(stored.get("allowed_roles") or ()),
        allow_role_ext_key_usage=bool(stored.get("allow_role_ext_key_usage")),
        default_directory_policy=stored["default_directory_policy"],
        dns_resolver=stored.get("dns_resolver") or "",
        eab_policy=stored["eab_policy_name"],
        challenge_permitted_ip_ranges=tuple(stored.get("challenge_permitted_ip_ranges") or ()),
        challenge_excluded_ip_ranges=tuple(stored.get("challenge_excluded_ip_ranges") or ()),
        max_ttl=(stored.get("max_ttl") or 0) // _NANOSECONDS_PER_SECOND,
    )


def _convert_eab_key(id_: str, stored: Mapping[str, Any]) -> EabKey:
    """Convert a stored external account binding key. The secret becomes base64url, the encoding that clients use."""
    secret = stored["private-bytes"].translate(str.maketrans("+/", "-_")).rstrip("=")
    created = utc_rfc3339(stored["created-on"])
    return EabKey(id_, secret, f"{stored['acme-directory']}directory", created, stored["key-type"])


def _convert_account(id_: str, stored: Mapping[str, Any]) -> Account:
    """Convert an ACME account as the old server stored it, keeping its ID, public key, status and external account
    binding.
    """
    times = (stored["account-created-date"], stored["account-max-cert-expiry"], stored["account-revoked-date"])
    created, last, revoked = map(parse_rfc3339, times)
    eab = stored.get("eab")
    return Account(
        id_,
        dict(public_jwk(json_object(decode(stored["jwk"])))),
        stored["acme-directory"],
        stored.get("contact") or [],
        bool(stored.get("terms-of-service-agreed")),
        max(created, last, revoked),
        stored["status"],
        {} if eab else None,
        eab=_convert_eab_key(eab.get("key-id", ""), eab).describe() if eab else None,
        created=created,
        revoked=max(revoked, 0.0),
    )


def _convert_order(account: str, id_: str, stored: Mapping[str, Any], authorities: Authorities, old: OldMount) -> Order:
    """Convert a completed Vault order to an Order that includes its certificate chain."""
    serial = storage_name(stored["cert-serial-number"])
    der = old.get(f"certs/{serial}") or b""
    certificate = load_certificate(der)
    issuer = authorities.issuers.get(stored["issuer-id"])
    chain = [pem.encode(der), *(ca.pem for ca in (authorities.chain(issuer) if issuer else ()))]
    return Order(
        account,
        id_,
        certificate.not_valid_after_utc.timestamp(),
        [{"type": identifier["type"], "value": identifier["original_value"]} for identifier in stored["identifiers"]],
        [],
        certificate="".join(f"{text}\n" for text in chain),
        serial=serial.replace("-", ":"),
    )
