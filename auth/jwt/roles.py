"""Roles (``role/NAME``), which define the JWTs that may log in, and the settings of the tokens issued for them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from typing import Annotated, Any, ClassVar

from ...framework import Field, Request, update
from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from ...framework.token_params import TokenParams
from ...framework.wire import LIMITS, OBJECT, PAIRS, SECONDS, SIGNED_SECONDS
from ..roles import RoleName, StoredRole, StoredRoles
from .claims import check_template
from .config import ConfigRoutes

_ROLE_TYPES = ("jwt", "oidc")
_CALLBACK_MODES = ("client", "direct", "device")
_OAUTH2_TOKEN_NAMES = ("access_token", "refresh_token", "id_token")


@dataclass(frozen=True, slots=True)
class Role(StoredRole):
    """A stored role."""

    never_empty = ("role_type",)
    role_type: Annotated[
        str, Field("jwt: the client brings a token; oidc: the user logs in at an OpenID provider.")
    ] = "oidc"
    allowed_redirect_uris: Annotated[tuple[str, ...], Field("Where the provider may send the browser.")] = ()
    callback_mode: Annotated[
        str, Field("client: the browser returns to the client; direct: to the server; device: the user types a code.")
    ] = "client"
    poll_interval: Annotated[int, Field("Seconds between questions of the client, for direct and device.")] = 0
    oidc_scopes: Annotated[tuple[str, ...], Field("Scopes to ask for, besides openid.")] = ()
    max_age: Annotated[int, Field("Seconds since the user's last login at the provider; 0: any.", SECONDS)] = 0
    oidc_disable_confirmation: Annotated[
        bool, Field("With direct: do not ask the user whether they have begun the login.")
    ] = False
    oauth2_metadata: Annotated[
        tuple[str, ...], Field("Tokens of the provider for the metadata: access_token, refresh_token, id_token.")
    ] = ()
    verbose_oidc_logging: Annotated[bool, Field("Accepted; claims are never logged.", deprecated=True)] = False
    user_claim: Annotated[str, Field("Claim that identifies the user.")] = ""
    user_claim_json_pointer: Annotated[bool, Field("Whether user_claim is a JSON pointer.")] = False
    bound_audiences: Annotated[
        tuple[str, ...], Field("Audiences (aud), one of which the token must have.", LIMITS)
    ] = ()
    bound_subject: Annotated[str, Field("Subject (sub) that the token must have.")] = ""
    bound_claims: Annotated[
        Mapping[str, Any],
        Field("Further claims that the token must have: a value for each, or a list of values.", OBJECT),
    ] = field(default_factory=dict)
    bound_claims_type: Annotated[str, Field("string, or glob: then * stands for any text in bound_claims.")] = "string"
    claim_mappings: Annotated[Mapping[str, str], Field("Names of metadata, by the claims they come from.", PAIRS)] = (
        field(default_factory=dict)
    )
    groups_claim: Annotated[str, Field("Claim with the groups of the user.")] = ""
    clock_skew_leeway: Annotated[
        int, Field("Seconds by which clocks may differ; 0: 60, below zero: none.", SIGNED_SECONDS)
    ] = 0
    expiration_leeway: Annotated[
        int, Field("Lifetime of tokens without exp; 0: 150 seconds, below zero: none.", SIGNED_SECONDS)
    ] = 0
    not_before_leeway: Annotated[
        int, Field("Time before exp when tokens without nbf and iat begin; 0: 150 seconds.", SIGNED_SECONDS)
    ] = 0
    token_policies_template_claims: Annotated[
        bool, Field("Whether {{ .claim }} in token_policies is replaced by the value of the claim.")
    ] = False

    def wire(self) -> dict[str, Any]:
        data = StoredRole.wire(self)
        if not self.poll_interval:
            del data["poll_interval"]
        return data

    def check(self) -> None:
        """Raise InvalidRequest if a setting is invalid or conflicts with another."""
        if self.role_type not in _ROLE_TYPES:
            raise InvalidRequest(f"invalid 'role_type': {self.role_type[:64]}")
        if self.bound_claims_type not in ("string", "glob"):
            raise InvalidRequest(f"invalid 'bound_claims_type': {self.bound_claims_type[:64]}")
        if not self.user_claim:
            raise InvalidRequest("a user claim must be defined on the role")
        if self.callback_mode not in _CALLBACK_MODES:
            raise InvalidRequest(f"invalid 'callback_mode': {self.callback_mode[:64]}")
        if unsupported := [item for item in self.oauth2_metadata if item not in _OAUTH2_TOKEN_NAMES]:
            raise InvalidRequest(f"invalid 'oauth2_metadata': {unsupported[0][:64]}")
        if self.role_type == "oidc" and self.callback_mode != "device" and not self.allowed_redirect_uris:
            raise InvalidRequest("'allowed_redirect_uris' must be set if 'role_type' is 'oidc' or unspecified.")
        if self.role_type == "jwt" and not (
            self.bound_audiences or self.bound_subject or self.bound_claims or self.settings.token_bound_cidrs
        ):
            raise InvalidRequest("must have at least one bound constraint when creating/updating a role")
        if self.bound_claims_type == "glob":
            for value in self.bound_claims.values():
                for item in value if isinstance(value, list) else [value]:
                    if not isinstance(item, str):
                        raise InvalidRequest(f"claim is not a string: {str(item)[:64]}")
        names = list(self.claim_mappings.values())
        for name in names:
            if name == "role":
                raise InvalidRequest('metadata key "role" is reserved and may not be a mapping destination')
            if names.count(name) > 1:
                raise InvalidRequest(f'multiple keys are mapped to metadata key "{name[:64]}"')
        if self.token_policies_template_claims:
            for policy in self.settings.token_policies:
                check_template(policy)


class RoleParams(
    RoleName, TokenParams, fields_of=Role, old=("bound_cidrs", "max_ttl", "num_uses", "period", "policies", "ttl")
):
    refused: ClassVar[Mapping[str, str]] = {"cel_program": "roles with a program are at cel/role/NAME"}


class Roles(StoredRoles[Role], ConfigRoutes):
    """Role endpoints."""

    stored = Role

    @update("role/{name}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> None:
        """Create or update a role. Settings that are omitted keep their values."""
        await self.upsert_role(req, p)
