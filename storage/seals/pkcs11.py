"""Auto-unseal with an HSM, a smart card or a USB key through PKCS #11 (OASIS, version 2.40)."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, ClassVar, Self, override

from ...common.errors import InvalidRequest
from ...common.host.optional_packages import extra
from ...framework.wire import parse_bool
from .kms import KmsSeal
from .pkcs11_token import Pkcs11Token
from .references import resolve_or_keep
from .settings import Settings

if TYPE_CHECKING:
    from .pkcs11_key import KeySpec

_IGNORED_SETTINGS = (
    "default_key_label", "default_hmac_key_label",  # for data of early versions of Vault
    "max_parallel", "rsa_encrypt_local", "hmac_mechanism",
)  # fmt: skip


class Pkcs11Seal(KmsSeal):
    type: ClassVar[str] = "pkcs11"

    def __init__(self, token: Pkcs11Token, key_spec: KeySpec, *, generates: bool = False) -> None:
        """Use the key ``key_spec`` in ``token``. With ``generates``, a missing key is created."""
        self._token, self._key_spec, self._generates = token, key_spec, generates

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the seal from a ``seal "pkcs11"`` block and the ``VAULT_HSM_*`` variables. Raises InvalidRequest if
        they do not identify a token and a key, or a setting is invalid.
        """
        settings = Settings(cls.type, config, strip=True)

        def text(name: str, variable: str = "") -> str:
            return settings.text(name, f"VAULT_HSM_{variable or name.upper()}", environment_first=True)

        library = settings.required("lib", "VAULT_HSM_LIB", environment_first=True)
        pin = resolve_or_keep("pin", settings.required("pin", "VAULT_HSM_PIN", environment_first=True))
        slot, token_label = text("slot"), text("token_label")
        label, key_id = text("key_label"), text("key_id")
        mechanism, digest = text("mechanism"), text("rsa_oaep_hash") or "sha256"
        hmac_label, hmac_id = text("hmac_key_label"), text("hmac_key_id")
        generates, writes = text("generate_key"), text("force_rw_session")
        for name in _IGNORED_SETTINGS:
            settings.text(name)
        settings.finish()
        if not slot and not token_label:
            raise InvalidRequest('seal "pkcs11" needs slot or token_label')
        if not label and not key_id:
            raise InvalidRequest('seal "pkcs11" needs key_label or key_id')
        with extra("pkcs11", 'seal "pkcs11"'):
            from . import pkcs11_key as keys
        if digest not in keys.HASHES:
            raise InvalidRequest(f"rsa_oaep_hash must be one of {', '.join(keys.HASHES)}")
        try:
            key_spec = keys.KeySpec(
                label=label, id=_normalize_hex_id(key_id), mechanism=keys.parse_mechanism(mechanism), hash=digest,
                hmac_label=hmac_label, hmac_id=_normalize_hex_id(hmac_id),
            )  # fmt: skip
            creates = parse_bool(generates)
            token = Pkcs11Token(
                library, pin, slot=int(slot, 0) if slot else None, label=token_label,
                writes=parse_bool(writes) or creates,
            )  # fmt: skip
            return cls(token, key_spec, generates=creates)
        except ValueError as error:
            raise InvalidRequest(f'seal "pkcs11": {error}') from None

    @override
    def encrypt(self, plaintext: bytes) -> tuple[str, bytes]:
        """Encrypt with the configured HSM key, generating it first if that is enabled and needed. Return the serialized
        key specification and the ciphertext.
        """
        with self._token.session() as session:
            key_spec = self._key_spec.resolve(session, generate=self._generates)
            return str(key_spec), key_spec.encrypt(session, plaintext)

    @override
    def decrypt_old(self, key_id: str, ciphertext: bytes) -> bytes:
        with self._token.session() as session:
            return self._key_spec.resolve(session, generate=False).decrypt(session, ciphertext)

    @override
    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        """Decrypt in the HSM with the key that ``key``, a serialized ``KeySpec``, identifies."""
        from .pkcs11_key import KeySpec

        with self._token.session() as session:
            return KeySpec.parse(key).decrypt(session, ciphertext)


def _normalize_hex_id(text: str) -> str:
    """Return an id such as ``0x1234`` or ``1234`` without the prefix. Raises ValueError."""
    return bytes.fromhex(text.removeprefix("0x")).hex()
