"""The TOTP secrets engine, which generates and validates time-based one-time passwords (RFC 6238).

A key is stored at ``key/<name>``.
"""

from collections.abc import Sequence
from dataclasses import field, replace
from typing import Annotated, Any

import orjson

from ..common.durations import format_duration
from ..common.errors import InvalidRequest, existing
from ..common.records import record_class
from ..framework import Engine, Field, Params, ReadView, Request, Response, delete, list_, read, update
from ..framework.leniency import vault_would_reject
from ..framework.listing import list_response
from ..framework.params import PageParams
from ..framework.stored_record import from_stored, to_stored
from ..framework.totp import (
    ALGORITHMS,
    DIGITS,
    LARGEST_BARCODE,
    LARGEST_KEY,
    Totp,
    algorithm_name,
    base32_key,
    decode_key,
    parse_url,
    show_key,
)
from ..framework.wire import INT, SECONDS


def _key_problem(raw: Any) -> str:
    return "must not contain white space" if any(map(str.isspace, str(raw))) else ""


def _algorithm_problem(raw: Any) -> str:
    return "" if raw in ("SHA1", "SHA256", "SHA512") else "must be exactly SHA1, SHA256 or SHA512"


class KeyName(Params):
    name: Annotated[str, Field("Name of the key.")]


class KeyParams(KeyName):
    generate: Annotated[bool, Field("Whether to create a new key. Otherwise, give a url or a key.")] = False
    exported: Annotated[bool, Field("Whether to show a new key once, as a URL and a QR code.")] = True
    key_size: Annotated[int, Field("Size of a new key in bytes.")] = 20
    qr_size: Annotated[int, Field("Width of the QR code in pixels; 0 for none.")] = 200
    url: Annotated[
        str,
        Field(
            "An existing key, as an otpauth://totp/ URL, or as an export of one account from Google Authenticator.",
            sensitive=True,
        ),
    ] = ""
    key: Annotated[str, Field("An existing key, in base32.", sensitive=True, vault_check=_key_problem)] = ""
    issuer: Annotated[str, Field("Name of the key's issuing organization. Required if generate is true.")] = ""
    account_name: Annotated[
        str, Field("Name of the account associated with the key. Required if generate is true.")
    ] = ""
    period: Annotated[int, Field("How long a code is valid.", SECONDS)] = 30
    algorithm: Annotated[
        str, Field("SHA1, SHA256 or SHA512.", form_choices=("SHA1", "SHA256", "SHA512"), vault_check=_algorithm_problem)
    ] = "SHA1"
    digits: Annotated[int, Field("Digits of a code: 6 or 8.")] = 6
    skew: Annotated[int, Field("How many periods before and after are also accepted: 0 or 1.")] = 1


class CodeParams(KeyName):
    code: Annotated[str, Field("The code to check.", sensitive=True, form_required=True)] = ""


@record_class(frozen=True, slots=True)
class Key:
    """A stored TOTP key. ``used`` has the time steps whose codes were accepted and have not yet expired."""

    totp: Totp = field(repr=False)
    issuer: str
    account_name: str
    used: Sequence[int] = ()


class TotpKeys(Engine):
    """Generate and validate time-based one-time passwords (TOTP).

    Use it as the authenticator for a shared account, or to let an application validate its users' MFA codes.
    """

    @list_("keys")
    async def list_keys(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the keys."""
        return await list_response(req, "key/", p)

    @read("keys/{name:account}")
    async def read_key(self, req: Request, p: KeyName) -> dict[str, Any]:
        """Read the settings of a key, without its secret."""
        key = existing(await _load_key(req.storage, p.name))
        return {"account_name": key.account_name, "algorithm": key.totp.algorithm, "digits": key.totp.digits,
                "issuer": key.issuer, "period": key.totp.period}  # fmt: skip

    @update("keys/{name:account}")
    async def write_key(self, req: Request, p: KeyParams) -> Response | None:
        """Create or import a key. It replaces one with the same name."""
        key = _generate_key(p) if p.generate else _import_key(p)
        old = await _load_key(req.storage, p.name)
        if old is not None and decode_key(old.totp.key) == decode_key(
            key.totp.key
        ):  # imported again: its used codes stay used
            key = replace(key, used=old.used)
        _save_key(req, p.name, key)
        if not (p.generate and p.exported):
            return None
        return await show_key(key.totp.url(key.issuer, key.account_name), p.qr_size)

    @delete("keys/{name:account}")
    async def delete_key(self, req: Request, p: KeyName) -> None:
        """Delete a key. It is not an error if it does not exist."""
        req.storage.delete(f"key/{p.name}")

    @read("code/{name:account}")
    async def generate_code(self, req: Request, p: KeyName) -> dict[str, Any]:
        """Generate the current code."""
        totp, now = (await _require_key(req, p.name)).totp, self.clock.time()
        counter = totp.counter(now)
        return {"code": totp.code(counter), "generated": int(now), "expire_time": (counter + 1) * totp.period,
                "period": format_duration(totp.period)}  # fmt: skip

    @update("code/{name:account}")
    async def validate_code(self, req: Request, p: CodeParams) -> dict[str, Any]:
        """Validate a code. Each code is accepted only once."""
        key, now = await _require_key(req, p.name), self.clock.time()
        if not p.code:
            raise InvalidRequest("the code value is required")
        counter = key.totp.match(p.code, now)
        if counter is None:
            return {"valid": False}
        if counter in key.used:
            raise InvalidRequest("code already used; wait until the next time period")
        oldest = key.totp.counter(self.clock.earliest()) - key.totp.skew
        _save_key(req, p.name, replace(key, used=[*(step for step in key.used if step >= oldest), counter]))
        return {"valid": True}


async def _load_key(storage: ReadView, name: str) -> Key | None:
    """Return the key ``name``, or None if it does not exist."""
    raw = await storage.get(f"key/{name}")
    if raw is None:
        return None
    values = orjson.loads(raw)
    return from_stored(Key, values | {"totp": from_stored(Totp, values["totp"])})


async def _require_key(req: Request, name: str) -> Key:
    """Return the key ``name``. Raises InvalidRequest if it does not exist."""
    key = await _load_key(req.storage, name)
    if key is None:
        raise InvalidRequest(f"unknown key: {name}")
    return key


def _save_key(req: Request, name: str, key: Key) -> None:
    req.storage.put(f"key/{name}", to_stored(key))


def _generate_key(p: KeyParams) -> Key:
    """Generate a new key from the request's parameters. Raises InvalidRequest if they are invalid."""
    _check_rules(
        (p.key, "a key should not be passed if generate is true"),
        (p.url, "a url should not be passed if generate is true"),
        (p.key_size <= 0, "the key_size value must be greater than zero"),
        (p.key_size > LARGEST_KEY, f"the key_size value must be at most {LARGEST_KEY}"),
        (p.qr_size < 0, "the qr_size value must be greater than or equal to zero"),
        (p.qr_size > LARGEST_BARCODE, f"the qr_size value must be at most {LARGEST_BARCODE}"),
        (not p.issuer, "the issuer value is required for generated keys"),
        (not p.account_name, "the account_name value is required for generated keys"),
    )
    algorithm = algorithm_name(p.algorithm)
    totp = Totp.new(p.key_size, period=p.period, digits=p.digits, algorithm=algorithm, skew=p.skew)
    return _validate_key(Key(totp, p.issuer, p.account_name))


def _import_key(p: KeyParams) -> Key:
    """Build a key from the request's ``url`` or ``key``. Raises InvalidRequest if the parameters are invalid.

    Values in the URL take precedence over the other parameters.
    """
    values: dict[str, Any] = {"secret": p.key, "issuer": p.issuer, "account_name": p.account_name,
              "period": p.period, "digits": p.digits, "algorithm": p.algorithm}  # fmt: skip
    try:
        if p.url:
            values |= parse_url(p.url)
            if problem := _algorithm_problem(values["algorithm"]):
                vault_would_reject(f"algorithm {problem}")
        period, digits = SECONDS.parse(values["period"]), INT.parse(values["digits"])
    except ValueError as error:
        raise InvalidRequest(f"the url is not valid: {error}") from None
    _check_rules((not values["secret"], "the key value is required"))
    try:
        key = base32_key(values["secret"])
    except ValueError as error:
        raise InvalidRequest(f"invalid key value: {error}") from None
    totp = Totp(key, period, digits, algorithm_name(values["algorithm"]), p.skew)
    return _validate_key(Key(totp, values["issuer"], values["account_name"]))


def _validate_key(key: Key) -> Key:
    """Return ``key`` after validating its period, algorithm, digits and skew. Raises InvalidRequest otherwise."""
    totp = key.totp
    _check_rules(
        (totp.period <= 0, "the period value must be greater than zero"),
        (totp.algorithm not in ALGORITHMS, "the algorithm value is not valid"),
        (totp.digits not in DIGITS, "the digits value can only be 6 or 8"),
        (totp.skew not in (0, 1), "the skew value must be 0 or 1"),
    )
    return key


def _check_rules(*rules: tuple[object, str]) -> None:
    """Raise InvalidRequest with the message of the first (condition, message) pair whose condition is true."""
    for violated, message in rules:
        if violated:
            raise InvalidRequest(message)
