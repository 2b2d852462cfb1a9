"""Logic shared by JWT, CEL and OIDC logins: token verification, and building the response from a role and claims."""

import dataclasses
from collections.abc import Mapping
from typing import Any, override

from ...common.errors import InvalidRequest, PermissionDenied
from ...framework import Context, Request, Response
from ...framework.leniency import vault_would_reject
from ...framework.storage import ReadView
from . import claims
from .config import Config
from .keysets import KeySet
from .provider import Provider
from .roles import Role, Roles


class LoginBase(Roles):
    """Base class of the JWT, CEL and OIDC login endpoints."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._keys: KeySet | None = None

    async def require_config(self, storage: ReadView) -> Config:
        """Return the configuration. Raises InvalidRequest if there is none."""
        config = await self.config(storage)
        if config is None:
            raise InvalidRequest("could not load configuration")
        return config

    async def resolve_role(self, storage: ReadView, name: str) -> tuple[Config, str, Role]:
        """Return the configuration, and the name and settings of a role. An empty ``name`` selects the default role.

        Raises InvalidRequest if the configuration or the role does not exist.
        """
        config = await self.require_config(storage)
        name = name or config.default_role
        if not name:
            raise InvalidRequest("missing role")
        role = await self.get_role(storage, name)
        if role is None:
            raise InvalidRequest(f'role "{name}" could not be found')
        return config, name, role

    async def verify_jwt(
        self, config: Config, token: str, skew: int, expiration: int, not_before: int
    ) -> Mapping[str, Any]:
        """Verify the signature, issuer and validity period of a JWT, and return its claims.

        The leeways are those of ``check_times``. Raises InvalidRequest if the token is invalid.
        """
        if not token:
            raise InvalidRequest("missing token")
        keys = await self.key_set(config)
        payload = await keys.verify(token.strip())
        if keys.issuer and payload.get("iss") != keys.issuer:
            raise claims.invalid_token("invalid issuer (iss) claim")
        claims.check_times(payload, self.clock.time(), skew, expiration, not_before)
        audiences = payload["aud"] if isinstance(payload.get("aud"), list) else []
        if not all(isinstance(value, str | None) for value in (*map(payload.get, ("iss", "sub", "jti")), *audiences)):
            vault_would_reject("the claims iss, sub, jti and aud must be strings")
        return payload

    async def complete_login(
        self, req: Request, name: str, role: Role, payload: Mapping[str, Any], tokens: Mapping[str, Any], keys: KeySet
    ) -> Response:
        """Check the verified claims in ``payload`` against a role, and return the login response.

        ``tokens`` holds the OIDC provider's tokens, if any. Raises PermissionDenied if the role does not allow the
        client's address, and InvalidRequest if the claims do not satisfy the role.
        """
        if not role.settings.allows(req.remote_address):
            raise PermissionDenied
        if role.bound_subject and payload.get("sub") != role.bound_subject:
            raise claims.invalid_token("invalid subject (sub) claim")
        payload = await keys.product.enrich_claims(payload, role, str(tokens.get("access_token") or ""), keys.document)
        claims.check_bound(payload, role.bound_claims, globs=role.bound_claims_type == "glob")
        user = claims.get_user(payload, role.user_claim, pointer=role.user_claim_json_pointer)
        meta = claims.map_metadata(payload, role.claim_mappings)
        oauth2_meta = {}
        if role.role_type == "oidc":  # For other roles, the tokens come from the client and are unverified.
            oauth2_meta = {f"oauth2_{kind}": str(tokens[kind]) for kind in role.oauth2_metadata if tokens.get(kind)}
        auth = role.settings.auth(
            req.remote_address, display_name=user, meta={**meta, **oauth2_meta, "role": name}, alias_name=user,
            alias_meta={**meta, "role": name}, internal={"role": name},
        )  # fmt: skip
        username, email = payload.get("preferred_username"), payload.get("email")
        auth.profile_name = username if isinstance(username, str) else "" if role.user_claim == "sub" else user
        # Amazon Cognito sends the boolean as a string.
        if isinstance(email, str) and str(payload.get("email_verified")).lower() == "true":
            auth.profile_email = email
        if role.token_policies_template_claims:
            auth = dataclasses.replace(
                auth, policies=[claims.render_template(policy, payload) for policy in auth.policies]
            )
        warnings = []
        if role.groups_claim:
            groups = claims.get_groups(payload, role.groups_claim)
            if groups is None:
                vault_would_reject("the JWT lacks the claim that the role has as groups_claim")
                warnings.append(
                    f'the token has no claim "{role.groups_claim}", so the user is not a member of any group'
                )
            auth = dataclasses.replace(auth, group_aliases=groups or [])
        return Response(auth=auth, warnings=warnings)

    @override
    async def cleanup(self) -> None:
        if self._keys is not None:
            await self._keys.close()

    async def key_set(self, config: Config) -> KeySet:
        """Return the cached keys, or a new set if the configuration has changed."""
        if self._keys is None or self._keys.config != config:
            old, self._keys = (
                self._keys,
                KeySet(
                    config,
                    self.clock,
                    server_credentials=self.context.server_credentials,
                    files=self.context.files,
                    job=self.context.job("keys", "login_data"),
                ),
            )
            if old is not None:
                await old.close()
        return self._keys

    async def _get_provider(self, config: Config) -> Provider:
        return Provider(config, await self.key_set(config), self.clock)
