"""Hashes and random bytes, which both ``sys/tools`` and transit offer to anyone with a token."""

import asyncio
import base64
import hashlib
import secrets
from collections.abc import Callable
from typing import Annotated

from ...common.errors import InvalidRequest
from ..formats.base64text import decode_input
from ..messages import Response
from ..params import Field, Params
from ..wire import NUMBER_OR_WORD

HASHES = {f"sha{family}-{bits}": f"sha{bits}" if family == 2 else f"sha3_{bits}"
          for family in (2, 3) for bits in (224, 256, 384, 512)}  # fmt: skip
"""The names of the hash functions in ``hashlib`` (FIPS 180-4 and 202)."""

THREAD_THRESHOLD_BYTES = 1 << 16
"""Inputs of at least this size are hashed in a thread, because hashing then takes longer than the handoff."""

MAX_RANDOM_BYTES = 131_072
SOURCES = ("platform", "seal", "all")


class HashParams(Params):
    input: Annotated[str, Field("Base64-encoded data to hash.", sensitive=True)] = ""
    algorithm: Annotated[str, Field("The hash function.")] = "sha2-256"
    urlalgorithm: Annotated[str, Field("The hash function, as part of the path.", path=True)] = ""
    format: Annotated[str, Field("Output encoding: hex or base64.")] = "hex"


class RandomParams(Params):
    bytes: Annotated[int, Field("Number of bytes.")] = 32
    urlbytes: Annotated[str, Field("Number of bytes, as part of the path.", NUMBER_OR_WORD, path=True)] = ""
    format: Annotated[str, Field("Output encoding: base64 or hex.")] = "base64"
    source: Annotated[
        str, Field("Source of entropy: platform, seal or all. If the seal has none, the platform's is used.")
    ] = "platform"
    drbg: Annotated[str, Field(
        "Accepted for Vault's clients: auto or hmacdrbg. Random bytes always come from a generator with a secure seed.",
    )] = ""  # fmt: skip


async def hash_input(p: HashParams) -> dict[str, str]:
    """Hash the input of a request and return the response. Raises InvalidRequest."""
    data = decode_input(p.input)
    algorithm = p.urlalgorithm or p.algorithm
    if algorithm not in HASHES:
        raise InvalidRequest(f"unsupported algorithm {algorithm[:64]}")
    encode = _encoder(p.format)
    if len(data) < THREAD_THRESHOLD_BYTES:
        return {"sum": encode(hashlib.new(HASHES[algorithm], data).digest())}
    return {"sum": encode(await asyncio.to_thread(lambda: hashlib.new(HASHES[algorithm], data).digest()))}


def random_bytes(p: RandomParams) -> Response:
    """Return random bytes as a response. Raises InvalidRequest."""
    source, count = p.source, p.bytes
    if p.urlbytes in SOURCES:  # "random/seal" names only the source
        source = p.urlbytes
    elif p.urlbytes.isdigit():
        count = int(p.urlbytes[:9])
    elif p.urlbytes:
        raise InvalidRequest(f"error parsing url-supplied byte count: {p.urlbytes[:64]!r} is not a number")
    if source not in SOURCES:
        raise InvalidRequest(f'unsupported entropy source "{source[:64]}"; must be "platform" or "seal", or "all"')
    if count < 1:
        raise InvalidRequest("'bytes' cannot be less than 1")
    if count > MAX_RANDOM_BYTES:
        raise InvalidRequest(f"'bytes' should be less than {MAX_RANDOM_BYTES}")
    warnings = ["no seal/entropy augmentation available, using platform entropy source"] if source == "seal" else []
    if p.drbg not in ("", "auto", "hmacdrbg"):
        raise InvalidRequest(f'unsupported drbg "{p.drbg[:64]}"; must be "auto" or "hmacdrbg"')
    return Response(data={"random_bytes": _encoder(p.format)(secrets.token_bytes(count))}, warnings=warnings)


def _encoder(form: str) -> Callable[[bytes], str]:
    """Return the function that encodes bytes as "hex" or "base64". Raises InvalidRequest for other formats."""
    if form == "hex":
        return bytes.hex
    if form == "base64":
        return lambda raw: base64.b64encode(raw).decode()
    raise InvalidRequest(f'unsupported encoding format "{form[:64]}"; must be "hex" or "base64"')
