"""``hmac/`` and ``cmac/``: HMAC (RFC 2104), which every key supports, and AES-CMAC (NIST SP 800-38B)."""

import hmac
from collections.abc import Callable
from functools import partial
from typing import Annotated, Any

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.cmac import CMAC
from cryptography.hazmat.primitives.hmac import HMAC

from ...common.errors import InvalidRequest
from ...framework.concurrency.offload import run_in_thread
from ...framework.formats.base64text import decode_input
from ...framework.messages import Request, Response
from ...framework.params import Field
from ...framework.routes import update
from ...framework.toolkit import tools
from ...framework.wire import INT
from . import batch
from .named_key import Key, encode_versioned
from .store import KeyName, KeyStore

HASHES = {"sha1": "sha1", **tools.HASHES}
"""Hash functions for HMACs, with their names in ``hashlib``."""

_MIN_CMAC_BYTES, _MAX_CMAC_BYTES = 4, 16
"""Length of a CMAC in bytes. Shorter codes are easier to guess (SP 800-38B appendix A)."""


def hmac_function(key: bytes, hash_name: str) -> Callable[[bytes], bytes]:
    """Return a function that computes HMACs. Raises InvalidRequest if the hash algorithm is unknown."""
    name = HASHES.get(hash_name)
    if name is None:
        raise InvalidRequest(
            "algorithm cannot be none" if hash_name == "none" else f'invalid hash algorithm "{hash_name[:64]}"'
        )
    keyed = HMAC(key, getattr(hashes, name.upper())())  # Copying it takes a third of the time of a new one.

    def compute(data: bytes) -> bytes:
        code = keyed.copy()
        code.update(data)
        return code.finalize()

    return compute


def compute_cmac(key: bytes, data: bytes, length: int) -> bytes:
    """Compute the AES-CMAC of ``data``, truncated to ``length`` bytes (0 for all 16). Raises InvalidRequest."""
    length = length or _MAX_CMAC_BYTES
    if not _MIN_CMAC_BYTES <= length <= _MAX_CMAC_BYTES:
        raise InvalidRequest(f"mac_length must be between {_MIN_CMAC_BYTES} and {_MAX_CMAC_BYTES} bytes")
    cmac = CMAC(AES(key))
    cmac.update(data)
    return cmac.finalize()[:length]


def macs_equal(one: bytes, other: bytes) -> bool:
    """Compare two MACs in constant time."""
    return hmac.compare_digest(one, other)


class MacParams(KeyName, batch.BatchParams):
    input: Annotated[str, Field("The data, in base64.", sensitive=True)] = ""
    key_version: Annotated[int, Field("Version of the key to use; 0 is the latest.")] = 0


class Hmac(MacParams):
    algorithm: Annotated[str, Field(
        "The hash function: sha1, sha2-224, -256, -384 or -512, sha3-224, -256, -384 or -512.",
    )] = "sha2-256"  # fmt: skip
    urlalgorithm: Annotated[str, Field("The hash function, as part of the path.", path=True)] = ""


class Cmac(MacParams):
    mac_length: Annotated[int, Field("Length of the code in bytes, 4 to 16; 0 is 16.")] = 0
    url_mac_length: Annotated[int, Field("Length of the code in bytes, as part of the path.", path=True)] = 0


class MacRoutes(KeyStore):
    @update("hmac/{name}[/{urlalgorithm:some}]", writes=False)
    async def hmac(self, req: Request, p: Hmac) -> Response | dict[str, Any]:
        """Compute the HMAC of data, or of each item of a batch. Every key has a separate secret for this."""
        key, number = await self._key_and_version(req, p)
        compute_hmac = hmac_function(key.versions[number].hmac_key, p.urlalgorithm or p.algorithm)

        def compute(data: bytes) -> dict[str, Any]:
            return {"hmac": encode_versioned(number, compute_hmac(data))}

        if p.batch_input is not None:
            return await batch.process_batch(
                p.batch_input, lambda item: compute(batch.item_input(item, "missing input for HMAC"))
            )
        return await _compute_single(p, "HMAC", compute)

    @update("cmac/{name}[/{url_mac_length}]", writes=False, not_in_vault=True)
    async def cmac(self, req: Request, p: Cmac) -> Response | dict[str, Any]:
        """Compute the CMAC of data, or of each item of a batch. This needs a key of a CMAC type."""
        key, number = await self._key_and_version(req, p)
        check_cmac(key)
        secret, length = key.versions[number].material, p.url_mac_length or p.mac_length

        def compute(data: bytes, length: int) -> dict[str, Any]:
            return {"cmac": encode_versioned(number, compute_cmac(secret, data, length))}

        if p.batch_input is not None:
            return await batch.process_batch(
                p.batch_input,
                lambda item: compute(batch.item_input(item, "missing input for CMAC"), item_mac_length(item) or length),
            )
        return await _compute_single(p, "CMAC", partial(compute, length=length))

    async def _key_and_version(self, req: Request, p: MacParams) -> tuple[Key, int]:
        """Return the key and the number of the version to use. Raises InvalidRequest if either cannot be used."""
        key = await self.require_key(req.storage, p.name)
        key.check_usable()
        return key, key.select_version(p.key_version, "MACs")


async def _compute_single(p: MacParams, mac_name: str, compute: Any) -> dict[str, Any]:
    """Apply ``compute`` to the input of a non-batch request, in a thread if the input is large."""
    if "input" not in p.given:
        raise InvalidRequest(f"missing input for {mac_name}")
    data = decode_input(p.input)
    result: dict[str, Any] = (
        await run_in_thread(compute, data) if len(data) > tools.THREAD_THRESHOLD_BYTES else compute(data)
    )
    return result


def check_cmac(key: Key) -> None:
    """Raise InvalidRequest if the key is not a CMAC key."""
    if not key.type.name.endswith("-cmac"):
        raise InvalidRequest(f"key type {key.type.name} does not support CMAC")


def item_mac_length(item: batch.Item) -> int:
    """Return the ``mac_length`` of a batch item, or 0 if it has none. Raises InvalidRequest if it is not an integer."""
    length: int = batch.typed_field(item, "mac_length", INT)
    return length
