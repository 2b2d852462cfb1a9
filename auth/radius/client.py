"""A RADIUS client that verifies passwords (RFC 2865)."""

import asyncio
import struct
from typing import Any, override

from pyrad.packet import AccessAccept, AccessChallenge, AuthPacket, PacketError

from ...framework.clients.dialing import connect_datagrams
from .config import Config

_USER_NAME, _USER_PASSWORD, _NAS_PORT, _REPLY_MESSAGE, _NAS_IDENTIFIER = 1, 2, 5, 18, 32  # Attribute types.
_RETRANSMIT_SECONDS = 2.0
_DEFAULT_TIMEOUT_SECONDS = 10
MAX_PASSWORD_BYTES = 128
MAX_NAME_BYTES = 253


class NoResponse(Exception):
    """The server is unreachable or sent no valid response. The message is intended for operators."""


class ChallengeRequired(Exception):
    """The server sent an Access-Challenge, for example for a one-time code. The message is its prompt for the user."""


async def verify_password(config: Config, username: str, password: str) -> bool:
    """Return whether the RADIUS server accepts a password.

    Raises NoResponse if there is no valid response, and ChallengeRequired for an Access-Challenge.
    """
    request = AuthPacket(secret=config.secret.encode("utf-8", "surrogatepass"))
    request.add_message_authenticator()
    request[_USER_NAME] = [username.encode()]
    request[_USER_PASSWORD] = [request.PwCrypt(password)]
    request[_NAS_PORT] = [struct.pack("!I", config.nas_port)]
    if config.nas_identifier:
        request[_NAS_IDENTIFIER] = [config.nas_identifier.encode("utf-8", "surrogatepass")]
    exchange = _Exchange(request, config)
    try:
        async with asyncio.timeout(config.dial_timeout or _DEFAULT_TIMEOUT_SECONDS):
            transport = await connect_datagrams(exchange, config.host, config.port)
    except (OSError, UnicodeError) as error:  # TimeoutError is an OSError
        raise NoResponse(f"{config.host}: {str(error) or 'looking up its address took too long'}") from None
    try:
        async with asyncio.timeout(config.read_timeout or _DEFAULT_TIMEOUT_SECONDS):
            raw = request.RequestPacket()
            while not exchange.response.done():
                transport.sendto(raw)
                await asyncio.wait([exchange.response], timeout=_RETRANSMIT_SECONDS)
        reply = exchange.response.result()
        if reply.code == AccessChallenge:
            raise ChallengeRequired(b"".join(reply.get(_REPLY_MESSAGE, ())).decode("utf-8", "replace"))
        return bool(reply.code == AccessAccept)
    except OSError as error:
        reason = (
            exchange.discard_reason
            or str(error)
            or "timed out: check that the RADIUS server is configured with this client and its secret"
        )
        raise NoResponse(f"{config.host}:{config.port}: {reason}") from None
    finally:
        transport.close()


class _Exchange(asyncio.DatagramProtocol):
    """Waits for an authentic reply to a request and resolves ``response`` with it.

    ``discard_reason`` explains why the last invalid reply was discarded.
    """

    def __init__(self, request: AuthPacket, config: Config) -> None:
        self._request, self._config = request, config
        self.response: asyncio.Future[AuthPacket] = asyncio.get_running_loop().create_future()
        self.discard_reason = ""

    @override
    def datagram_received(self, data: bytes, address: Any) -> None:
        """Resolve ``response`` with the first authentic reply. For any other packet, set ``discard_reason``."""
        if self.response.done():
            return
        try:
            reply = self._request.CreateReply(packet=data)
            if not self._request.VerifyReply(reply, data):
                self.discard_reason = "its response has a wrong signature: is the secret correct?"
            elif self._config.require_message_authenticator and not reply.message_authenticator:
                self.discard_reason = (
                    "its response has no Message-Authenticator, so it could be forged: update the "
                    "server, or unset require_message_authenticator"
                )
            else:
                self.response.set_result(reply)
        except PacketError, ValueError:
            self.discard_reason = "its response is not a RADIUS packet"

    @override
    def error_received(self, error: Exception) -> None:
        if not self.response.done():
            self.response.set_exception(error)
