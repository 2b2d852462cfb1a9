"""External keys, whose material stays in a KMS or HSM. See ``sys/external-keys``.

Each version of such a key has a reference instead of key material, and the type of its public key.
"""

from dataclasses import replace

from ...common.errors import InvalidRequest
from ...framework.concurrency.offload import run_external, run_in_thread
from ...framework.engine import System
from ..external_keys import public_key
from .batch import ThreadRunner
from .keytypes import EXTERNAL, KeyType, type_of_public_key
from .named_key import Key, Version


def thread_runner(kind: KeyType) -> ThreadRunner:
    """Return the function that runs slow operations of this key type in a thread. External keys have their own pool."""
    return run_external if kind is EXTERNAL else run_in_thread


async def look_up_external_key(system: System, reference: str) -> tuple[KeyType, bytes]:
    """Return the type of an external key, and its SubjectPublicKeyInfo in DER. For a symmetric key, these are EXTERNAL
    and empty. Raises InvalidRequest."""
    key = await system.external_key(reference)
    public = await run_external(key.public_key)
    if not public:
        return EXTERNAL, b""
    return type_of_public_key(public_key(public)), public


async def resolve_external_keys(key: Key, system: System | None) -> Key:
    """Return ``key`` with its external key references resolved. Other keys are returned unchanged.

    This is done for each request, because permissions and settings may have changed.
    """
    if key.type is not EXTERNAL:
        return key
    assert system is not None
    return key.changed(
        versions={number: await _resolve_version(version, system) for number, version in key.versions.items()}
    )


async def _resolve_version(version: Version, system: System) -> Version:
    """Attach the external key to ``version``, or the error to raise if that version is used."""
    try:
        return replace(version, outside=await system.external_key(version.external))
    except InvalidRequest as problem:  # Deferred, because the request may use another version.
        return replace(version, outside=problem)
