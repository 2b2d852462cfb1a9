"""``verify/``, for signatures, HMACs and CMACs."""

from collections.abc import Callable
from functools import cache
from typing import Annotated, Any

from cryptography.exceptions import InvalidSignature

from ...common.errors import InvalidRequest
from ...framework.concurrency.offload import run_in_thread
from ...framework.formats.base64text import decode, decode_input
from ...framework.leniency import vault_would_reject
from ...framework.messages import Request, Response
from ...framework.params import Field
from ...framework.routes import update
from ...framework.toolkit.tools import THREAD_THRESHOLD_BYTES
from . import batch
from .macs import check_cmac, compute_cmac, hmac_function, item_mac_length, macs_equal
from .named_key import BAD_CONTEXT, Key
from .sign_routes import SchemeParams, signing_key
from .store import KeyStore

Verifier = Callable[[batch.Item, bytes], bool]
"""Returns whether the signature or MAC in an item is valid for the data. An item has the same fields as a request."""


class Verify(SchemeParams):
    signature: Annotated[str, Field("The signature, as sign returned it.")] = ""
    hmac: Annotated[str, Field("The HMAC, as hmac returned it.")] = ""
    cmac: Annotated[str, Field("The CMAC, as cmac returned it.")] = ""
    mac_length: Annotated[int, Field("Length of the CMAC in bytes; 0 is 16.")] = 0


class VerifyRoutes(KeyStore):
    @update("verify/{name}[/{urlalgorithm:some}]", writes=False)
    async def verify(self, req: Request, p: Verify) -> Response | dict[str, Any]:
        """Verify the signature, HMAC or CMAC of data, or of each item of a batch. All items of a batch must be of the
        same kind."""
        kind = _verification_kind(p)
        not_found_message = (
            "signature verification key not found" if kind == "signature" else "encryption key not found"
        )
        key = await self.require_key(req.storage, p.name, not_found_message)
        check = {"signature": _signature_verifier, "hmac": _hmac_verifier, "cmac": _cmac_verifier}[kind](key, p)
        if kind == "signature":
            p.compare_with_vault(key)
        key.check_usable()
        if p.batch_input is not None:

            def verify_item(item: batch.Item) -> dict[str, Any]:
                return {"valid": check(item, batch.item_input(item))}

            return await batch.process_batch(
                p.batch_input,
                verify_item,
                failure={"valid": False},
                thread=run_in_thread if kind == "signature" else None,
            )
        item = {kind: getattr(p, kind), "context": p.context, "mac_length": p.mac_length}
        data = decode_input(p.input)
        return {
            "valid": await run_in_thread(check, item, data) if len(data) > THREAD_THRESHOLD_BYTES else check(item, data)
        }


def _verification_kind(p: Verify) -> str:
    """Return what the request verifies: ``signature``, ``hmac`` or ``cmac``. Raises InvalidRequest if that is
    unclear.
    """
    kinds = ("signature", "hmac", "cmac")
    if p.batch_input is None:
        for kind in kinds:
            if kind in p.given:
                return kind
        raise InvalidRequest("neither a 'signature' nor an 'hmac' were given to verify")
    batch.validate_batch(p.batch_input)
    kinds_per_item = [{kind for kind in kinds if kind in item} for item in p.batch_input]
    present_kinds = set().union(*kinds_per_item)
    if not present_kinds:
        raise InvalidRequest("no batch_input elements have 'signature' or 'hmac'")
    if len(present_kinds) > 1:
        raise InvalidRequest("elements of batch_input must all provide 'signature' or all provide 'hmac'")
    [kind] = present_kinds
    if not all(kinds_per_item):
        raise InvalidRequest(f"some elements of batch_input are missing {kind!r}")
    return kind


def _signature_verifier(key: Key, p: Verify) -> Verifier:
    """Return a function that verifies the signature in a batch item or request. Raises InvalidRequest."""
    scheme = p.scheme
    if not key.type.signs:
        raise InvalidRequest(f"key type {key.type.name} does not support verification")
    scheme.check(key.type.family)

    def check(item: batch.Item, data: bytes) -> bool:
        context = batch.text_field(item, "context")
        raw_context = decode(context, BAD_CONTEXT) if context else b""
        number, text = key.split_versioned(batch.text_field(item, "signature"), "signature")
        version, signature = key.versions[number], scheme.decode_signature(text)
        public = signing_key(key, version, raw_context).public_key() if key.derived else version.public
        try:
            scheme.verify(public, signature, data)
        except InvalidSignature:
            return False
        return True

    return check


def _hmac_verifier(key: Key, p: Verify) -> Verifier:
    """Return a function that checks the ``hmac`` field of a batch item against the given data."""
    name = p.hash_name
    is_empty = any(field in p.given and not getattr(p, field) for field in ("algorithm", "hash_algorithm"))
    vault_would_reject("hash_algorithm must be omitted instead of empty or null", when=is_empty and not p.urlalgorithm)
    function_of = cache(lambda number: hmac_function(key.versions[number].hmac_key, name))
    function_of(key.latest_version)  # reject an invalid algorithm once for the whole batch

    def check(item: batch.Item, data: bytes) -> bool:
        number, text = key.split_versioned(batch.text_field(item, "hmac"), "HMAC")
        provided = decode_input(text, "unable to decode verification HMAC as base64")
        return macs_equal(function_of(number)(data), provided)

    return check


def _cmac_verifier(key: Key, p: Verify) -> Verifier:
    """Return a function that checks the ``cmac`` field of a batch item against the given data."""
    check_cmac(key)

    def check(item: batch.Item, data: bytes) -> bool:
        number, text = key.split_versioned(batch.text_field(item, "cmac"), "CMAC")
        provided = decode_input(text, "unable to decode verification CMAC as base64")
        return macs_equal(
            compute_cmac(key.versions[number].material, data, item_mac_length(item) or p.mac_length), provided
        )

    return check
