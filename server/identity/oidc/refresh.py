"""Refresh tokens (RFC 6749 section 6), with rotation and reuse detection (RFC 9700 section 4.14.2).

A refresh token has the form ``hvo_refresh_<entity id>.<family>.<secret>``. All tokens of one grant share the random
family, whose hash is the grant's name, and each rotation changes the secret. Only someone who has seen a token of the
grant knows the family. A known family with an outdated secret therefore means that two parties hold these tokens.
"""

import hashlib
import hmac
import logging
import re
from dataclasses import replace
from typing import Final, NamedTuple

from ....framework.formats.base64text import encode_urlsafe
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import random_id
from ..store.records import Profile
from ..store.refresh_grants import RefreshGrant
from .base import OAuthError, OidcEngine
from .records import Client, Code

_log = logging.getLogger("caveau.server.identity.oidc.refresh")

_PREFIX: Final = "hvo_refresh_"
_RANDOM_LENGTH: Final = 32
_TOKEN_PATTERN: Final = re.compile(_PREFIX + r"([\w-]{1,128})\.(\w{32})\.([\w-]{1,64})", re.ASCII)
_INVALID_MESSAGE: Final = "refresh token is invalid, expired or revoked"


class RefreshToken(NamedTuple):
    entity_id: str
    family: str
    secret: str

    @property
    def text(self) -> str:
        """The token as the client receives it."""
        return _PREFIX + ".".join(self)

    @property
    def grant_name(self) -> str:
        """The storage name of the token's grant. It is a hash, because storage keys are not encrypted."""
        return _hash(self.family)


class RefreshTokens(OidcEngine):
    """The part of the token endpoint that manages refresh tokens."""

    async def issue_refresh_token(
        self, req: CoreRequest, client: Client, code: Code, identity: Profile
    ) -> RefreshToken | None:
        """Store a grant for a redeemed authorization code, and return its first refresh token.

        Returns None if the alias, user or role of the session has been deleted. Such a session stays valid until it
        expires, but must not be exchanged for access that lasts longer.
        """
        now = self.clock.time()
        if (login := await self.tokens.alias_and_account(req, code, identity)) is None:
            return None
        alias, account = login
        token = RefreshToken(identity.id, random_id(_RANDOM_LENGTH), random_id(_RANDOM_LENGTH))
        grant = RefreshGrant(
            provider=code.provider,
            client_id=client.client_id,
            client_instance=client.instance,
            scopes=code.scopes,
            session=code.session,
            alias_id=alias.id,
            auth_time=code.auth_time,
            creation_time=now,
            expire_time=now + client.refresh_token_ttl,
            rotation_time=now,
            rotation_key=random_id(_RANDOM_LENGTH),
            token_hash=_hash(token.secret),
            account=account,
            has_mfa=code.has_mfa,
            alias_metadata=identity.alias_metadata,
        )
        if not await self.tokens.has_login(req, grant, identity):
            return None
        await self.identity.refresh_grants.add(
            self.identity.view(req), identity.id, token.grant_name, grant, self.clock.earliest()
        )
        return token

    async def look_up_refresh_token(
        self, req: CoreRequest, text: str, provider: str, client: Client
    ) -> tuple[RefreshToken, RefreshGrant]:
        """Return a refresh token with its grant. Raises OAuthError unless the client may use the token now.

        If the token has already been replaced, this revokes the grant.
        """
        if (match := _TOKEN_PATTERN.fullmatch(text)) is None:
            raise OAuthError("invalid_grant", _INVALID_MESSAGE)
        token, now = RefreshToken(*match.groups()), self.clock.time()
        grant = await self.identity.refresh_grants.get(self.identity.view(req), token.entity_id, token.grant_name)
        if grant is None or grant.provider != provider or not client.is_same(grant.client_id, grant.client_instance):
            raise OAuthError("invalid_grant", _INVALID_MESSAGE)
        expire_time = min(grant.expire_time, grant.creation_time + client.refresh_token_ttl)
        if now >= expire_time:
            if not self.clock.is_in_doubt:
                self.revoke_refresh_token(req, token)
            raise OAuthError("invalid_grant", _INVALID_MESSAGE)
        token_hash = _hash(token.secret)
        is_retry = hmac.compare_digest(token_hash, grant.previous_token_hash) and (
            0 <= now - grant.rotation_time < client.refresh_token_reuse_interval
        )
        if not is_retry and not hmac.compare_digest(token_hash, grant.token_hash):
            self.revoke_refresh_token(req, token)
            _log.warning(
                "the OIDC client with the ID %s has reused a refresh token of the entity %s, so that login was "
                "revoked: either the token was stolen, or the application or its proxy has not saved the new one",
                client.client_id, token.entity_id,
            )  # fmt: skip
            raise OAuthError(
                "invalid_grant", "refresh token was already used; all tokens from this login are now revoked"
            )
        return token, grant

    def rotate_refresh_token(self, req: CoreRequest, token: RefreshToken, grant: RefreshGrant) -> RefreshToken:
        """Return the successor of a token that was looked up, and make it the grant's current token.

        The successor is derived instead of random, so that a retry within the reuse interval gets the same token again.
        If a retry got its own successor, a thief and the client could each continue with a separate chain undetected.
        """
        secret = encode_urlsafe(hmac.digest(grant.rotation_key.encode(), token.secret.encode(), "sha256"))
        if _hash(secret) != grant.token_hash:
            now = self.clock.time()
            rotated = replace(grant, token_hash=_hash(secret), previous_token_hash=grant.token_hash, rotation_time=now)
            self.identity.refresh_grants.put(self.identity.view(req), token.entity_id, token.grant_name, rotated)
        return token._replace(secret=secret)

    def revoke_refresh_token(self, req: CoreRequest, token: RefreshToken) -> None:
        """Revoke the grant of a refresh token, and with it the grant's access tokens."""
        self.identity.refresh_grants.delete(self.identity.view(req), token.entity_id, token.grant_name)


def _hash(secret: str) -> str:
    """Hash a random value. One round is enough, since it has at least 190 random bits."""
    return hashlib.sha256(secret.encode()).hexdigest()
