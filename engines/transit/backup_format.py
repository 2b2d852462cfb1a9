"""The text format of key backups. It is Vault's format, so each server can restore the other's backups.

A backup is JSON in base64. ``policy`` has the settings and, by version, the ``keys`` that can decrypt.
``archived_keys`` lists all keys, starting with version ``archive_min_version``; if that is 0, the list starts with an
empty entry for version 0, which does not exist. In an entry, ``key`` is a symmetric key, or the concatenated seed and
public key of Ed25519. Elliptic curve and RSA keys are stored as numbers.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509 import load_der_x509_certificate
from pybase64 import b64encode_as_string

from ...common.clock import parse_rfc3339, rfc3339, utc_rfc3339
from ...common.errors import InvalidRequest
from ...framework.concurrency.offload import run_in_thread, run_keygen
from ...framework.formats.base64text import decode
from ..rsa_keys import is_consistent
from .key_material import check_public_key_type, check_size
from .keytypes import KEY_TYPES, KeyType, pkcs8
from .named_key import CONVERGENT, COUNTER_HMAC, HKDF_SHA256, Key, PublicKey, Version, public_text

_TYPES = {
    "aes256-gcm96": 0, "ecdsa-p256": 1, "ed25519": 2, "rsa-2048": 3, "rsa-4096": 4, "chacha20-poly1305": 5,
    "ecdsa-p384": 6, "ecdsa-p521": 7, "aes128-gcm96": 8, "rsa-3072": 9, "hmac": 10, "xchacha20-poly1305": 11,
    "aes128-cmac": 12, "aes256-cmac": 13,
}  # fmt: skip
_TYPE_NAMES = {number: name for name, number in _TYPES.items()}
_VAULT_HMAC = 11  # OpenBao uses this number for XChaCha20. Only HMAC keys have a key_size.

_KDFS = {COUNTER_HMAC: 0, HKDF_SHA256: 1}
_CURVES: dict[str, ec.EllipticCurve] = {
    "ecdsa-p256": ec.SECP256R1(), "ecdsa-p384": ec.SECP384R1(), "ecdsa-p521": ec.SECP521R1(),
}  # fmt: skip
ZERO_TIME = "0001-01-01T00:00:00Z"
_NANOSECONDS_PER_SECOND = 1_000_000_000


def dump(key: Key) -> str:
    """Export ``key`` with all its versions and their secrets."""
    entries = {number: _dump_version(version) for number, version in sorted(key.versions.items())}
    oldest = key.min_available_version
    archived = [entries.get(number) or _version_entry() for number in range(oldest, key.latest_version + 1)]
    policy = {
        "name": key.name,
        **({"key_size": key.key_size} if key.key_size else {}),
        "keys": {str(number): entry for number, entry in entries.items() if number >= key.min_decryption_version},
        "derived": key.derived,
        "kdf": _KDFS[key.latest.kdf] if key.derived else 0,
        "convergent_encryption": key.convergent_encryption,
        "exportable": key.exportable,
        "min_decryption_version": key.min_decryption_version,
        "min_encryption_version": key.min_encryption_version,
        "latest_version": key.latest_version,
        "archive_version": key.latest_version,
        "archive_min_version": oldest,
        "min_available_version": oldest,
        "deletion_allowed": key.deletion_allowed,
        "convergent_version": -1 if key.convergent_encryption else 0,
        "type": _TYPES[key.type.name],
        "backup_info": key.backup_info,
        "restore_info": key.restore_info,
        "allow_plaintext_backup": key.allow_plaintext_backup,
        "version_template": "",
        "storage_prefix": "",
        "auto_rotate_period": key.auto_rotate_period * _NANOSECONDS_PER_SECOND,
        "Imported": key.imported_key,
        "AllowImportedKeyRotation": key.allow_rotation,
        "soft_deleted": key.soft_deleted,
    }
    backup = {"policy": policy, "archived_keys": {"keys": archived}}
    return b64encode_as_string(json.dumps(backup, separators=(",", ":")).encode())


async def load(backup: str) -> Key:
    """Parse and validate a backup, which is untrusted input. Raises InvalidRequest."""
    policy, archived = await run_in_thread(_decode_backup, backup)
    try:
        return await parse(policy, archived or [])
    except InvalidRequest as problem:
        raise InvalidRequest(f"the backup cannot be restored: {problem}") from None


def _decode_backup(backup: str) -> tuple[Any, Any]:
    """Return the policy and the archived versions in a backup, without validating them. Raises InvalidRequest."""
    raw = decode(backup)
    try:
        archive = json.loads(raw)
        return archive["policy"], (archive.get("archived_keys") or {}).get("keys")
    except ValueError, TypeError, LookupError, AttributeError, RecursionError:
        raise InvalidRequest("the backup cannot be read") from None


async def parse(policy: Mapping[str, Any], archived: Sequence[Mapping[str, Any]]) -> Key:
    """Build the key with these settings and versions. Raises InvalidRequest if they are damaged or inconsistent."""
    try:
        key = await run_in_thread(_parse_key, policy, archived)
    # The error could contain a secret.
    except ValueError, TypeError, LookupError, AttributeError, ArithmeticError, RecursionError:
        raise InvalidRequest("it is corrupted") from None
    # Each version is a separate job in the thread pool, so the work stops when the request times out or is cancelled.
    for version in key.versions.values():
        private = version.private if version.material and key.type.family == "rsa" else None
        if isinstance(private, rsa.RSAPrivateKey) and not await run_keygen(is_consistent, private):
            raise InvalidRequest("the public and private keys do not match")
    return key


def _parse_key(policy: Mapping[str, Any], archived: Sequence[Mapping[str, Any]]) -> Key:
    """Build a Key from a backup's policy and archived versions, without the slow RSA consistency check."""
    type_ = _parse_key_type(policy)
    latest = _int_field(policy, "latest_version")
    min_decryption = _int_field(policy, "min_decryption_version") or 1
    min_encryption = _int_field(policy, "min_encryption_version")
    min_available = _int_field(policy, "min_available_version")
    if not latest >= 1 or min_decryption > latest or min_encryption > latest or min_available > min_decryption:
        raise InvalidRequest("its minimum versions and its latest version contradict each other")
    derived, convergent = bool(policy.get("derived")), bool(policy.get("convergent_encryption"))
    if (derived and not type_.derives) or (convergent and not (derived and type_.supports_convergent)):
        raise InvalidRequest(f"keys of type {type_.name} do not support derivation")
    # OpenBao marks imported Ed25519 keys like other imported keys, and then cannot sign with them.
    kdf = COUNTER_HMAC if derived and type_.encrypts and not policy.get("kdf") else HKDF_SHA256
    first = _int_field(policy, "archive_min_version")
    entries = {first + index: entry for index, entry in enumerate(archived)}
    entries |= {int(number): entry for number, entry in (policy.get("keys") or {}).items()}
    convergent_version = _int_field(policy, "convergent_version", minimum=-1)
    versions: dict[int, Version] = {}
    for number in range(latest, max(min_available, 1) - 1, -1):  # versions before a gap cannot be restored
        if number not in entries or entries[number].get("time") in (None, ZERO_TIME):
            break
        versions[number] = _load_version(
            type_, entries[number], convergent=convergent, convergent_version=convergent_version, kdf=kdf
        )
    oldest = min(versions, default=latest + 1)
    if oldest > min_decryption:
        raise InvalidRequest(f"version {oldest - 1} is missing")
    return Key(
        str(policy["name"]),
        type_,
        versions,
        latest,
        min_decryption,
        min_encryption,
        oldest if oldest > 1 else min_available,
        key_size=len(versions[latest].material) if type_.name == "hmac" else 0,
        auto_rotate_period=_int_field(policy, "auto_rotate_period") // _NANOSECONDS_PER_SECOND,
        derived=derived,
        convergent_encryption=convergent,
        exportable=bool(policy.get("exportable")),
        allow_plaintext_backup=bool(policy.get("allow_plaintext_backup")),
        deletion_allowed=bool(policy.get("deletion_allowed")),
        soft_deleted=bool(policy.get("soft_deleted")),
        imported_key=bool(policy.get("Imported")),
        allow_rotation=bool(policy.get("AllowImportedKeyRotation")),
        backup_info=parse_info(policy.get("backup_info")),
    )


def make_info(time: float, version: int) -> dict[str, Any]:
    """Return a ``backup_info`` or ``restore_info`` value: the time, and the key's latest version at that time."""
    return {"time": rfc3339(time), "version": version}


def parse_info(stored: Mapping[str, Any] | None) -> dict[str, Any] | None:
    """Parse the ``backup_info`` or ``restore_info`` of a backup. Returns None if it is missing."""
    return make_info(parse_rfc3339(stored["time"]), _int_field(stored, "version")) if stored else None


def _parse_key_type(policy: Mapping[str, Any]) -> KeyType:
    """Return the key type for the numeric ``type`` in a backup's ``policy`` object. Raises InvalidRequest if it is
    unknown.
    """
    number = policy.get("type", 0)
    name = "hmac" if number == _VAULT_HMAC and policy.get("key_size") else _TYPE_NAMES.get(number)
    if name is None:
        raise InvalidRequest("its key type is unknown")
    return KEY_TYPES[name]


def _int_field(mapping: Mapping[str, Any], name: str, *, minimum: int = 0) -> int:
    """Return the integer field ``name``, or 0 if it is missing. Raises InvalidRequest if it is out of range."""
    value = mapping.get(name) or 0
    if type(value) is not int or not minimum <= value < 2**63:
        raise InvalidRequest(f"{name} is not a valid number")
    return value


def _version_entry(**values: Any) -> dict[str, Any]:
    """Return the backup entry for a key version, with empty defaults for the fields that are not in ``values``."""
    return {
        "key": None, "hmac_key": None, "time": ZERO_TIME, "ec_x": None, "ec_y": None, "ec_d": None, "rsa_key": None,
        "rsa_public_key": None, "public_key": "", "convergent_version": 0, "creation_time": 0,
        "certificate_chain": None, "external_key_ref": "",
    } | values  # fmt: skip


def _dump_version(version: Version) -> dict[str, Any]:
    """Return the backup entry of a key version, with its key material, HMAC key, creation time and certificate
    chain.
    """
    dumpers = {"": _dump_symmetric, "ed25519": _dump_ed25519, "ecdsa": _dump_ecdsa, "rsa": _dump_rsa}
    return _version_entry(
        hmac_key=b64encode_as_string(version.hmac_key),
        time=version.created,
        creation_time=int(parse_rfc3339(version.created)),
        convergent_version=version.convergent,
        certificate_chain=[*map(b64encode_as_string, version.certificates)] or None,
        **dumpers[version.type.family](version),
    )


def _load_version(
    type_: KeyType, entry: Mapping[str, Any], *, convergent: bool, convergent_version: int, kdf: str
) -> Version:
    """Parse a key version from a backup entry. Raises InvalidRequest if it is unsupported or incomplete.

    ``convergent_version`` applies to all versions of the key, or is -1 if each version has its own.
    """
    if (
        convergent
        and (entry.get("convergent_version") if convergent_version == -1 else convergent_version) != CONVERGENT
    ):
        raise InvalidRequest(f"only convergent encryption of version {CONVERGENT} is supported")
    loaders: dict[str, Callable[[KeyType, Mapping[str, Any]], tuple[bytes, PublicKey | None]]] = {
        "": _load_symmetric, "ed25519": _load_ed25519, "ecdsa": _load_ecdsa, "rsa": _load_rsa,
    }  # fmt: skip
    material, public = loaders[type_.family](type_, entry)
    certificates = tuple(map(decode, entry.get("certificate_chain") or ()))
    for der in certificates:
        load_der_x509_certificate(der)
    if not entry.get("hmac_key"):
        raise InvalidRequest("a version has no HMAC key")
    return Version(
        type_, material, decode(entry["hmac_key"]), utc_rfc3339(entry["time"]),
        public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo) if public else b"",
        CONVERGENT if convergent else 0, certificates, kdf,
    )  # fmt: skip


def _dump_symmetric(version: Version) -> dict[str, Any]:
    return {"key": b64encode_as_string(version.material)}


def _load_symmetric(type_: KeyType, entry: Mapping[str, Any]) -> tuple[bytes, None]:
    """Return the symmetric key in a backup entry, and None in place of a public key. Raises InvalidRequest if its size
    is wrong for ``type_``.
    """
    if entry.get("public_key"):  # OpenBao stores ML-DSA keys under the numbers that Vault and Caveau use for CMAC.
        raise InvalidRequest("its key type is unknown")
    key = decode(entry["key"])
    check_size(type_, len(key))
    return key, None


def _dump_ed25519(version: Version) -> dict[str, Any]:
    """Return the backup fields of an Ed25519 key version: the public key and, if there is a private key, its seed
    followed by the public key.
    """
    public = public_text(version.public)
    if not version.material:
        return {"public_key": public}
    private = version.private
    assert isinstance(private, Ed25519PrivateKey)
    return {
        "key": b64encode_as_string(private.private_bytes_raw() + private.public_key().public_bytes_raw()),
        "public_key": public,
    }


def _load_ed25519(type_: KeyType, entry: Mapping[str, Any]) -> tuple[bytes, PublicKey | None]:
    """Read an Ed25519 key from a backup entry. Returns ``(PKCS #8 private key, None)``, or ``(b"", public key)`` if
    there is no private key. Raises InvalidRequest if the two do not match.
    """
    if not entry.get("key"):
        return b"", Ed25519PublicKey.from_public_bytes(decode(entry["public_key"]))
    seed_and_public = decode(entry["key"])
    private = Ed25519PrivateKey.from_private_bytes(seed_and_public[:32])
    if seed_and_public[32:] != private.public_key().public_bytes_raw():
        raise InvalidRequest("the public and private keys do not match")
    return pkcs8(private), None


def _dump_ecdsa(version: Version) -> dict[str, Any]:
    """Return the backup fields of an ECDSA key version: the public key, its coordinates and, if there is one, the
    private scalar.
    """
    public = version.public
    assert isinstance(public, ec.EllipticCurvePublicKey)
    point = public.public_numbers()
    fields = {"ec_x": point.x, "ec_y": point.y, "public_key": public_text(public)}
    if version.material:
        private = version.private
        assert isinstance(private, ec.EllipticCurvePrivateKey)
        fields["ec_d"] = private.private_numbers().private_value
    return fields


def _load_ecdsa(type_: KeyType, entry: Mapping[str, Any]) -> tuple[bytes, PublicKey | None]:
    """Read an ECDSA key from a backup entry. Returns ``(PKCS #8 private key, None)``, or ``(b"", public key)`` if there
    is no private key.
    """
    point = ec.EllipticCurvePublicNumbers(entry["ec_x"], entry["ec_y"], _CURVES[type_.name])
    if entry.get("ec_d") is None:
        return b"", point.public_key()
    return pkcs8(ec.EllipticCurvePrivateNumbers(entry["ec_d"], point).private_key()), None


def _dump_rsa(version: Version) -> dict[str, Any]:
    """Return the backup fields of an RSA key version in Go's JSON layout: the private key, or only the public key if
    there is none.
    """
    if not version.material:
        public = version.public
        assert isinstance(public, rsa.RSAPublicKey)
        return {"rsa_public_key": {"N": public.public_numbers().n, "E": public.public_numbers().e}}
    private = version.private
    assert isinstance(private, rsa.RSAPrivateKey)
    n = private.private_numbers()
    return {"rsa_key": {
        "N": n.public_numbers.n, "E": n.public_numbers.e, "D": n.d, "Primes": [n.p, n.q],
        "Precomputed": {"Dp": n.dmp1, "Dq": n.dmq1, "Qinv": n.iqmp, "CRTValues": []},
    }}  # fmt: skip


def _load_rsa(type_: KeyType, entry: Mapping[str, Any]) -> tuple[bytes, PublicKey | None]:
    """Read an RSA key from a backup entry. Returns ``(PKCS #8 private key, None)``, or ``(b"", public key)`` if there
    is no private key. The caller must still validate the private key fully.
    """
    numbers = entry.get("rsa_key") or entry["rsa_public_key"]
    public = rsa.RSAPublicNumbers(numbers["E"], numbers["N"])
    key = public.public_key()
    check_public_key_type(type_, key)
    if not entry.get("rsa_key"):
        return b"", key
    d, (p, q) = numbers["D"], numbers["Primes"]
    if p * q != public.n or not 1 < d < public.n:
        raise InvalidRequest("the public and private keys do not match")
    crt = rsa.rsa_crt_dmp1(d, p), rsa.rsa_crt_dmq1(d, q), rsa.rsa_crt_iqmp(p, q)
    # ``parse`` validates the key. See ``rsa_keys`` for why that does not happen here.
    private = rsa.RSAPrivateNumbers(p, q, d, *crt, public).private_key(unsafe_skip_rsa_key_validation=True)
    return pkcs8(private), None
