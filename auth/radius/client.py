"""A RADIUS client that verifies passwords (RFC 2865)."""

from __future__ import annotations

import asyncio
import struct
from typing import Any

from pyrad.packet import AccessAccept, AccessChallenge, AuthPacket, PacketError

from .config import Config

_USER_NAME, _USER_PASSWORD, _NAS_PORT, _REPLY_MESSAGE, _NAS_IDENTIFIER = 1, 2, 5, 18, 32  # Attribute types.
_SEND_AGAIN = 2.0
_DEFAULT_SECONDS = 10
LONGEST_PASSWORD = 128
LONGEST_NAME = 253


class NoAnswer(Exception):
    """The server is unreachable or sent no valid response. The message is intended for operators."""


class Challenged(Exception):
    """The server sent an Access-Challenge, for example for a one-time code. The message is its prompt for the user."""


async def accepts(config: Config, username: str, password: str) -> bool:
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
        async with asyncio.timeout(config.dial_timeout or _DEFAULT_SECONDS):
            transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
                lambda: exchange, remote_addr=(config.host, config.port)
            )
    except (OSError, UnicodeError) as error:  # TimeoutError is an OSError
        raise NoAnswer(f"{config.host}: {str(error) or 'looking up its address took too long'}") from None
    try:
        async with asyncio.timeout(config.read_timeout or _DEFAULT_SECONDS):
            raw = request.RequestPacket()
            while not exchange.answer.done():
                transport.sendto(raw)
                await asyncio.wait([exchange.answer], timeout=_SEND_AGAIN)
        reply = exchange.answer.result()
        if reply.code == AccessChallenge:
            raise Challenged(b"".join(reply.get(_REPLY_MESSAGE, ())).decode("utf-8", "replace"))
        return bool(reply.code == AccessAccept)
    except OSError as error:
        reason = exchange.ignored or str(error) or "no answer in time: does the server know this client and its secret?"
        raise NoAnswer(f"{config.host}:{config.port}: {reason}") from None
    finally:
        transport.close()


class _Exchange(asyncio.DatagramProtocol):
    """Waits for an authentic reply to a request and resolves ``response`` with it.

    ``discard_reason`` explains why the last invalid reply was discarded.
    """

    def __init__(self, request: AuthPacket, config: Config) -> None:
        self._request, self._config = request, config
        self.answer: asyncio.Future[AuthPacket] = asyncio.get_running_loop().create_future()
        self.ignored = ""

    def datagram_received(self, data: bytes, address: Any) -> None:
        if self.answer.done():
            return
        try:
            reply = self._request.CreateReply(packet=data)
            if not self._request.VerifyReply(reply, data):
                self.ignored = "its answer has a wrong signature: is the secret correct?"
            elif self._config.require_message_authenticator and not reply.message_authenticator:
                self.ignored = (
                    "its answer has no Message-Authenticator, so it could be forged: update the server, or unset "
                    "require_message_authenticator"
                )
            else:
                self.answer.set_result(reply)
        except (PacketError, ValueError):
            self.ignored = "its answer is not a RADIUS packet"

    def error_received(self, error: Exception) -> None:
        if not self.answer.done():
            self.answer.set_exception(error)
