"""Auto-unseal with the transit engine of another Caveau, OpenBao or Vault server."""

import asyncio
import logging
import ssl
from base64 import b64encode
from collections.abc import Mapping
from typing import Any, ClassVar, Self
from urllib.parse import quote

from ...common.backoff import Backoff
from ...common.clock import rfc3339, system_time
from ...common.errors import InvalidRequest, StoreError
from ...common.trust import client_context, read_certificates
from ...framework.formats import base64text
from ...framework.problems import AdvanceNotice
from ...framework.wire import parse_bool
from . import WrongSealKey
from .references import resolve
from .settings import Settings
from .vault_client import VaultApiError, VaultClient

_log = logging.getLogger(__name__)

_RENEWAL_FRACTION = 2 / 3  # the token is renewed after this fraction of its TTL
_MIN_RENEWAL_SECONDS, _MAX_RENEWAL_SECONDS = 5.0, 3600.0
_RENEWAL_BACKOFF = Backoff(5.0, 30.0)
_EXPIRY_NOTICE_SECONDS = 14 * 86400.0
_TTL_ROUNDING_SECONDS = 2.0


class TransitSeal:
    """A seal with a transit key. Wrapped form: transit's ciphertext ``vault:v1:...``, which has the key's version."""

    type: ClassVar[str] = "transit"

    def __init__(
        self, address: str, token: str, key: str, mount: str, *, namespace: str = "", renews: bool = True,
        context: ssl.SSLContext | None = None, server_name: str = "",
    ) -> None:  # fmt: skip
        """Configure the seal. With ``renews``, the token is renewed in the background.

        ``token`` may be a reference, or empty if a proxy adds one.
        ``server_name`` is the name in the server's certificate, if it differs from the host.
        """
        self._address = address.rstrip("/")
        self._server = VaultClient(
            address, token, namespace=namespace, context=context, server_name=server_name, allows_unix=True
        )
        self._unresolved_token = token
        self._paths = {
            operation: f"{quote(mount.strip('/'))}/{operation}/{quote(key, safe='')}"
            for operation in ("encrypt", "decrypt")
        }
        self._renews = renews and bool(token)  # a proxy renews its own
        self.renewal_error = ""
        self._renewal_task: asyncio.Task[None] | None = None

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the seal from a ``seal "transit"`` block and the environment, which must provide the address,
        mount path and key name. Raises InvalidRequest if a setting is invalid.
        """
        settings = Settings(cls.type, config, strip=True)
        key = settings.required("key_name", "VAULT_TRANSIT_SEAL_KEY_NAME", environment_first=True)
        mount = settings.required("mount_path", "VAULT_TRANSIT_SEAL_MOUNT_PATH", environment_first=True)
        renewal = settings.text("disable_renewal", "VAULT_TRANSIT_SEAL_DISABLE_RENEWAL", environment_first=True)
        address = settings.required("address", "VAULT_ADDR")
        # OpenBao prefers the last variable and Vault ignores it, so it must not replace a token that already works.
        token = settings.text("token", "VAULT_TOKEN", "VAULT_TRANSIT_SEAL_TOKEN")
        namespace = settings.text("namespace", "VAULT_NAMESPACE")
        ca = settings.text("tls_ca_cert", "VAULT_CACERT", "VAULT_CAPATH")
        certificate = settings.text("tls_client_cert", "VAULT_CLIENT_CERT")
        private = settings.text("tls_client_key", "VAULT_CLIENT_KEY")
        server_name = settings.text("tls_server_name", "VAULT_TLS_SERVER_NAME")
        unverified = settings.text("tls_skip_verify", "VAULT_SKIP_VERIFY")
        settings.text("key_id_prefix")  # accepted without effect
        settings.finish()
        try:
            context = None
            if address.lower().startswith(("https://", "unix://")):  # a standby on a socket can redirect to HTTPS
                insecure = parse_bool(unverified or "false")
                context = client_context(read_certificates(ca) if ca else "", insecure=insecure)
                if certificate:
                    context.load_cert_chain(certificate, private or None)
            renews = not parse_bool(renewal or "false")
        except (OSError, ValueError) as error:
            raise InvalidRequest(f'seal "transit": {error}') from None
        return cls(
            address, token.strip(), key, mount, namespace=namespace, renews=renews, context=context,
            server_name=server_name,
        )  # fmt: skip

    async def wrap(self, plaintext: bytes) -> bytes:
        """Encrypt with the remote transit key, and return the ciphertext. Raises StoreError if a test decryption does
        not return the plaintext.
        """
        response = await self._post(self._paths["encrypt"], {"plaintext": b64encode(plaintext).decode()})
        wrapped = self._field(response, "ciphertext").encode()
        if await self.unwrap(wrapped) != plaintext:  # the server could not unseal without permission to decrypt
            raise StoreError(f"{self._address} failed to decrypt its own ciphertext")
        return wrapped

    async def unwrap(self, wrapped: bytes) -> bytes:
        """Decrypt with the remote transit key. Raises WrongSealKey if the server returns 400."""
        try:
            response = await self._post(self._paths["decrypt"], {"ciphertext": wrapped.decode(errors="replace")})
        except VaultApiError as error:
            if error.response_status == 400:
                hint = " (lower the transit key's min_decryption_version)" if "too old" in str(error) else ""
                raise WrongSealKey(f"{str(error).rstrip()}{hint}") from None
            raise
        return base64text.decode(self._field(response, "plaintext"))

    async def unwrap_old(self, key_id: str, ciphertext: bytes) -> bytes:
        """Decrypt a transit ciphertext that a Vault or OpenBao server stored. Implements ``OpensOldData``."""
        return await self.unwrap(ciphertext)

    async def is_current(self, wrapped: bytes) -> bool:
        return _key_version(await self.wrap(b"which version")) == _key_version(wrapped)

    async def close(self) -> None:
        if self._renewal_task is not None:
            self._renewal_task.cancel()

    def _field(self, response: Mapping[str, Any], name: str) -> str:
        """Return a string field of a response's data. Raises StoreError if it is missing."""
        data = response.get("data")
        value = data.get(name) if isinstance(data, dict) else None
        if not isinstance(value, str) or not value:
            raise StoreError(f"{self._address}: the transit response is missing {name}")
        return value

    async def _post(self, path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        """Send a request, and start renewing the token after the first success.

        Raises VaultApiError if the server returns an error, and StoreError if there is no valid response.
        """
        response = await asyncio.to_thread(self._request, path, body)
        if self._renews and self._renewal_task is None:
            self._renewal_task = asyncio.create_task(self._renew_token(), name="renew the token of the seal")
        return response

    def _request(self, path: str, body: Mapping[str, Any]) -> dict[str, Any]:
        hint = "" if self._server.token else "the seal has no token: set token, or VAULT_TOKEN in the environment"
        # A broken reference is not fatal: an agent may write the file later, and a proxy may replace the token.
        if source := self._unresolved_token:
            try:
                self._server.token, self._unresolved_token = resolve("token", source), ""
            except InvalidRequest as error:
                hint = str(error)
        try:
            return self._server.request("PUT", path, body)
        except VaultApiError as error:
            if hint and error.response_status in (401, 403):
                raise StoreError(f"{str(error).rstrip()} ({hint})") from None
            raise

    async def _renew_token(self) -> None:
        """Renew the token periodically for as long as it is renewable, and give notice before it expires."""
        failures, previous_ttl = 0, 0.0
        while True:
            try:
                ttl, is_renewable = await asyncio.to_thread(self._renew_or_look_up)
            except Exception as error:  # an unexpected error must not stop future renewals
                _log.warning("failed to renew the seal's token: %s", error)
                self.renewal_error = str(error)
                failures += 1
                await asyncio.sleep(_RENEWAL_BACKOFF.delay(failures))
                continue
            failures, self.renewal_error = 0, ""
            if not is_renewable:
                break
            # A token cannot read its maximum TTL. Near that limit, renewals succeed, but grant less time than before.
            if ttl < min(previous_ttl - _TTL_ROUNDING_SECONDS, _EXPIRY_NOTICE_SECONDS):
                self._report_expiry(ttl, "has reached its maximum TTL")
            previous_ttl = ttl
            await asyncio.sleep(min(max(ttl * _RENEWAL_FRACTION, _MIN_RENEWAL_SECONDS), _MAX_RENEWAL_SECONDS))
        if ttl:
            await asyncio.sleep(max(ttl - _EXPIRY_NOTICE_SECONDS, 0))
            self._report_expiry(min(ttl, _EXPIRY_NOTICE_SECONDS), "is not renewable")

    def _renew_or_look_up(self) -> tuple[float, bool]:
        """Return the token's TTL in seconds, or 0 if it is unlimited or unknown, and whether to renew it again."""
        try:
            auth = self._server.request("PUT", "auth/token/renew-self", {}).get("auth") or {}
            ttl = float(auth.get("lease_duration") or 0)
            return ttl, bool(ttl and auth.get("renewable"))
        except VaultApiError as error:
            if error.response_status != 400:  # which is the status for a root, batch or non-renewable token
                raise
        try:
            return float(self._server.request("GET", "auth/token/lookup-self")["data"]["ttl"]), False
        except (StoreError, LookupError, TypeError, ValueError) as error:  # the seal works without this permission
            _log.info("the seal's token is not renewable, and its expiry time is unknown: %s", error)
            return 0.0, False

    def _report_expiry(self, ttl: float, reason: str) -> None:
        self.renewal_error = AdvanceNotice(
            f"the seal's token for {self._address} {reason}, and cannot unseal the server after "
            f"{rfc3339(int(system_time() + ttl))}"
        )
        _log.warning("%s", self.renewal_error)


def _key_version(wrapped: bytes) -> bytes:
    """Return the key version of a transit ciphertext, such as ``v3`` for ``vault:v3:...``."""
    return wrapped.split(b":", 2)[1] if wrapped.count(b":") > 1 else b""
