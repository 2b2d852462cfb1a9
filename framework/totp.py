"""Time-based one-time passwords (RFC 6238), and the key formats of services and authenticator apps."""

import asyncio
import base64
import hmac
import io
import re
import secrets
from collections.abc import Sequence
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

from ..common.errors import InvalidRequest
from ..common.records import record_class
from .formats.protobuf import Message, field
from .messages import Response

ALGORITHMS = ("SHA1", "SHA256", "SHA512")
DIGITS = (6, 8)
LARGEST_KEY, LARGEST_BARCODE = 128, 2000  # bytes; pixels
_SEPARATORS = re.compile(r"[\s=\u200b\u2010-\u2015-]")
"""What services put between groups of letters, and the padding, which apps do not need."""
_KEY = re.compile(r"[A-Z2-7]+")
_ALGORITHM = re.compile(r"(?:HMAC)?-?SHA-?(1|256|512)")
_EXPORTED_ALGORITHMS = {1: "SHA1", 2: "SHA256", 3: "SHA512", 4: "MD5"}
_EXPORTED_DIGITS = {1: "6", 2: "8"}
_TIME_BASED = (0, 2)


def hotp(key: bytes, counter: int, digits: int = 6, algorithm: str = "SHA1") -> str:
    """Compute the one-time password for a counter (RFC 4226, section 5.3)."""
    # Imported here, because every server loads this module at startup, and many never compute a code.
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.twofactor.hotp import HOTP

    if algorithm in ALGORITHMS and digits in DIGITS:
        # Many services issue 80-bit keys, although the RFC requires 128 bits.
        return HOTP(key, digits, getattr(hashes, algorithm)(), enforce_key_length=False).generate(counter).decode()
    return _nonstandard_hotp(key, counter, digits, algorithm)


def _nonstandard_hotp(key: bytes, counter: int, digits: int, algorithm: str) -> str:
    """Compute a code with other parameters than the server's. Plugins may use any, but ``cryptography`` does not."""
    digest = hmac.digest(key, counter.to_bytes(8, "big"), algorithm.lower())
    offset = digest[-1] & 15
    number = int.from_bytes(digest[offset : offset + 4], "big") & 0x7FFFFFFF
    return str(number % 10**digits).zfill(digits)


@record_class(frozen=True, slots=True)
class Totp:
    """A key and the parameters for its codes."""

    key: str  # base32, as in URLs
    period: int = 30  # seconds
    digits: int = 6
    algorithm: str = "SHA1"
    skew: int = 1  # the allowed clock skew, in periods

    @classmethod
    def new(cls, size: int, *, period: int, digits: int, algorithm: str, skew: int) -> Totp:
        """Create one with a random key of ``size`` bytes."""
        key = base64.b32encode(secrets.token_bytes(size)).decode().rstrip("=")
        return cls(key, period, digits, algorithm, skew)

    def code(self, counter: int) -> str:
        return hotp(decode_key(self.key), counter, self.digits, self.algorithm)

    def counter(self, now: float) -> int:
        """Return the number of the period that contains ``now``, in seconds since the epoch (RFC 6238, section 4.2)."""
        return int(now // self.period)

    def match(self, code: str, now: float) -> int | None:
        """Return the latest period within the skew for which ``code`` is valid, or None.

        ``code`` may contain spaces, as apps display it.
        """
        current, submitted, matched = self.counter(now), "".join(code.split()).encode("utf-8", "surrogatepass"), None
        for counter in range(max(0, current - self.skew), current + self.skew + 1):
            if hmac.compare_digest(self.code(counter).encode(), submitted):
                matched = counter
        return matched

    def url(self, issuer: str, account: str) -> str:
        """Return the ``otpauth://`` URL for authenticator apps, in Google Authenticator's key URI format."""
        values = {"algorithm": self.algorithm, "digits": self.digits, "issuer": issuer, "period": self.period,
                 "secret": self.key}  # fmt: skip
        query = urlencode(values, safe="", quote_via=quote)
        return f"otpauth://totp/{quote(issuer, safe='')}:{quote(account, safe='')}?{query}"


async def show_key(url: str, pixels: int) -> Response:
    """Build the response for a new key: its ``url``, and a ``barcode`` unless ``pixels`` is 0.

    Raises InvalidRequest if the URL is too long for a QR code.
    """
    response = Response(data={"url": url})
    if pixels:
        try:
            response.data["barcode"] = await asyncio.to_thread(barcode, url, pixels)
        except ValueError:
            raise InvalidRequest("the names are too long for a QR code; set qr_size to 0 to disable QR codes") from None
    return response


def barcode(text: str, pixels: int) -> str:
    """Render ``text`` as a QR code, and return the PNG in base64. Raises ValueError if the text is too long.

    The image is as wide as fits into ``pixels``, with at least one pixel per module.
    """
    import segno

    code = segno.make_qr(text, error="m", boost_error=False)
    out = io.BytesIO()
    code.save(out, kind="png", scale=max(1, pixels // code.symbol_size()[0]))
    return base64.b64encode(out.getvalue()).decode()


def base32_key(text: str) -> str:
    """Return a key in base32 in its usual form: capital letters without spaces, hyphens and padding. Raises
    ValueError."""
    key = _SEPARATORS.sub("", text).upper()
    if not _KEY.fullmatch(key):
        raise ValueError("base32 consists of letters and the digits 2 to 7")
    return key


def decode_key(key: str) -> bytes:
    """Decode a key. As in authenticator apps, bits at the end that do not fill a byte are ignored."""
    key = base32_key(key)
    return base64.b32decode(key + "A" * (-len(key) % 8))[: len(key) * 5 // 8]


def algorithm_name(text: str) -> str:
    """Return a name such as ``sha-256`` or ``HmacSHA256`` in the form ``SHA256``; others stay as they are."""
    match = _ALGORITHM.fullmatch(text.strip().upper())
    return f"SHA{match[1]}" if match else text


def parse_url(url: str) -> dict[str, str]:
    """Return the values in an ``otpauth://totp/`` URL: ``account_name``, ``issuer`` if there is one, and parameters.

    An export of Google Authenticator is accepted too, if it has a single account. Raises ValueError.
    """
    # Sites leave "#" unescaped in names, and a URL that is copied from a page's source has HTML escapes.
    has_settings_after_hash = "=" in url.partition("#")[2]
    parts = urlsplit(url.strip().replace("&amp;", "&"), allow_fragments=not has_settings_after_hash)
    parameters = {name.lower(): value.strip() for name, value in reversed(parse_qsl(parts.query))}
    if parts.scheme == "otpauth-migration":
        return _parse_single_account_export(parameters.get("data", ""))
    if (parts.scheme, parts.netloc.lower()) != ("otpauth", "totp"):
        raise ValueError("it does not begin with otpauth://totp/")
    if "encoder" in parameters:
        raise ValueError("it has an encoder, as for Steam, but only numeric codes are supported")
    issuer, colon, account = unquote(parts.path.removeprefix("/")).partition(":")
    names = {"issuer": issuer.strip(), "account_name": account.strip()} if colon else {"account_name": issuer.strip()}
    return names | parameters


class _OtpParameters(Message):
    """An account in an export of Google Authenticator. The last three fields are enums."""

    secret: bytes = field(1)
    name: bytes = field(2)
    issuer: bytes = field(3)
    algorithm: int = field(4)
    digits: int = field(5)
    type: int = field(6)


class _MigrationPayload(Message):
    otp_parameters: Sequence[_OtpParameters] = field(1)


def _parse_single_account_export(data: str) -> dict[str, str]:
    """Return the values of the only account in an export. Raises ValueError."""
    payload = base64.b64decode(data.replace(" ", "+"))
    try:
        accounts = _MigrationPayload.decode(payload).otp_parameters
    except ValueError:
        raise ValueError("the export is damaged") from None
    if len(accounts) != 1:
        raise ValueError(f"it has {len(accounts)} accounts: export only one")
    account = accounts[0]
    if account.type not in _TIME_BASED:
        raise ValueError("its codes depend on a counter, not on the time")
    values = {
        "secret": base64.b32encode(account.secret).decode(),
        "account_name": account.name.decode(),
        "issuer": account.issuer.decode(),
        "algorithm": _EXPORTED_ALGORITHMS.get(account.algorithm),
        "digits": _EXPORTED_DIGITS.get(account.digits),
    }
    return {name: value for name, value in values.items() if value}
