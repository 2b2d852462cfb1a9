"""Requests in the Key Management Interoperability Protocol (OASIS KMIP, versions 1.2 to 1.4) to encrypt and decrypt."""

import os
import socket
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Self

from kmip.core import primitives
from kmip.core.attributes import CryptographicParameters
from kmip.core.enums import (
    BlockCipherMode,
    CryptographicAlgorithm,
    KMIPVersion,
    Operation,
    ResultReason,
    ResultStatus,
    Tags,
)
from kmip.core.messages import payloads
from kmip.core.messages.contents import BatchCount, ProtocolVersion
from kmip.core.messages.messages import RequestBatchItem, RequestHeader, RequestMessage, ResponseMessage
from kmip.core.utils import BytearrayStream
from kmip.services.kmip_protocol import KMIPProtocol

from ...common.errors import StoreError
from . import WrongSealKey

_VERSIONS = {(1, 4): KMIPVersion.KMIP_1_4, (1, 3): KMIPVersion.KMIP_1_3, (1, 2): KMIPVersion.KMIP_1_2}
_OLDEST_VERSION = (1, 2)
_NONCE_SIZE, _TAG_SIZE = 12, 16
_AES_GCM = CryptographicParameters(
    block_cipher_mode=BlockCipherMode.GCM,
    cryptographic_algorithm=CryptographicAlgorithm.AES,
    tag_length=_TAG_SIZE,
    iv_length=_NONCE_SIZE,
)
_WRONG_KEY_REASONS = {
    ResultReason.CRYPTOGRAPHIC_FAILURE, ResultReason.GENERAL_FAILURE, ResultReason.INVALID_FIELD,
    ResultReason.ITEM_NOT_FOUND,
}  # fmt: skip


class KmipError(StoreError):
    """The KMIP server returned an error."""

    def __init__(self, reason: ResultReason, message: str) -> None:
        super().__init__(f"the KMIP server returned {reason.name}: {message}")
        self.reason = reason


class Connection:
    """A connection to a KMIP server, with the newest version of the protocol that both sides support."""

    def __init__(self, protocol: KMIPProtocol) -> None:
        self._protocol = protocol
        self._version = _OLDEST_VERSION
        offered = [ProtocolVersion(*version) for version in _VERSIONS]
        response = self._request(Operation.DISCOVER_VERSIONS, payloads.DiscoverVersionsRequestPayload(offered))
        supported = {(version.major, version.minor) for version in response.protocol_versions}
        self._version = max(supported & _VERSIONS.keys(), default=_OLDEST_VERSION)

    @classmethod
    @contextmanager
    def connect(cls, host: str, port: int, context: ssl.SSLContext, server_name: str, seconds: float) -> Iterator[Self]:
        """Open a connection for a ``with`` block. Raises StoreError, also for errors inside the block."""
        try:
            with (
                socket.create_connection((host, port), seconds) as plain,
                context.wrap_socket(plain, server_hostname=server_name) as secure,
            ):
                yield cls(KMIPProtocol(secure))
        except StoreError:
            raise
        except Exception as error:  # the library has no base class for its errors
            raise StoreError(f"{host}:{port} cannot be reached: {str(error) or type(error).__name__}") from None

    def encrypt(self, key: str, plaintext: bytes) -> bytes:
        """Have the server encrypt with AES-GCM under the key ID ``key``. Return the random nonce, the ciphertext and
        the authentication tag, concatenated.
        """
        nonce = os.urandom(_NONCE_SIZE)
        request = payloads.EncryptRequestPayload(key, _AES_GCM, plaintext, nonce)
        response = self._request(Operation.ENCRYPT, request)
        return bytes(nonce + response.data + (response.auth_tag or b""))

    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        """Decrypt what ``encrypt`` returned. Raises WrongSealKey."""
        nonce, data = ciphertext[:_NONCE_SIZE], ciphertext[_NONCE_SIZE:]
        tag = None
        if self._version >= (1, 4):  # in older versions, the tag is part of the ciphertext
            data, tag = data[:-_TAG_SIZE], data[-_TAG_SIZE:]
        request = payloads.DecryptRequestPayload(key, _AES_GCM, data, nonce, auth_tag=tag)
        try:
            return bytes(self._request(Operation.DECRYPT, request).data)
        except KmipError as error:
            if error.reason in _WRONG_KEY_REASONS:
                raise WrongSealKey(str(error)) from None
            raise

    def _request(self, operation: Operation, payload: Any) -> Any:
        """Send a request and return the payload of the response. Raises KmipError if the operation fails."""
        version, stream, response = _VERSIONS[self._version], BytearrayStream(), ResponseMessage()
        header = RequestHeader(protocol_version=ProtocolVersion(*self._version), batch_count=BatchCount(1))
        item = RequestBatchItem(
            operation=primitives.Enumeration(Operation, operation, tag=Tags.OPERATION), request_payload=payload
        )
        RequestMessage(request_header=header, batch_items=[item]).write(stream, version)
        self._protocol.write(stream.buffer)
        response.read(self._protocol.read(), version)
        (result,) = response.batch_items
        if result.result_status.value != ResultStatus.SUCCESS:
            message = result.result_message
            raise KmipError(result.result_reason.value, message.value if message else "no reason given")
        return result.response_payload
