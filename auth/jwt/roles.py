"""Roles (``role/NAME``), which define the JWTs that may log in, and the settings of the tokens issued for them."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import field
from typing import Annotated, Any, ClassVar, override

from ...common.errors import InvalidRequest
from ...common.formats.redirect_uris import redirects_warning
from ...common.records import record_class
from ...framework import Field, Request, update
from ...framework.leniency import vault_would_reject
from ...framework.token_params import TokenParams
from ...framework.vault_types import no_problem
from ...framework.wire import LIMITS, OBJECT, PAIRS, SECONDS, SIGNED_SECONDS
from ..roles import PolicyRoles, RoleName, StoredRole
from .claims import check_template
from .config_routes import ConfigRoutes

_ROLE_TYPES = ("jwt", "oidc")
_CALLBACK_MODES = ("client", "direct", "device")
_OAUTH2_TOKEN_NAMES = ("access_token", "refresh_token", "id_token")


@record_class(frozen=True, slots=True)
class Role(StoredRole):
    """A stored role."""

    never_empty = ("role_type",)
    role_type: Annotated[
        str,
        Field(
            "Role type: jwt (the client presents a token) or oidc (the user logs in at an OIDC provider).",
            form_choices=_ROLE_TYPES,
        ),
    ] = "oidc"
    allowed_redirect_uris: Annotated[
        tuple[str, ...], Field("Allowed values of redirect_uri for OIDC logins.", warning=redirects_warning)
    ] = ()
    callback_mode: Annotated[
        str,
        Field(
            "Callback mode: client (redirect to the client), direct (redirect to the server) or device (the "
            "user enters a code).",
            form_choices=_CALLBACK_MODES,
        ),
    ] = "client"
    poll_interval: Annotated[
        int,
        Field("Polling interval of the client, in seconds, in the direct and device modes.", vault_check=no_problem),
    ] = 0
    oidc_scopes: Annotated[tuple[str, ...], Field("OIDC scopes to request in addition to openid.")] = ()
    max_age: Annotated[
        int,
        Field("Maximum time since the user last authenticated at the provider, in seconds. 0 means no limit.", SECONDS),
    ] = 0
    oidc_disable_confirmation: Annotated[
        bool, Field("If true, do not prompt the user to confirm the login in direct mode.")
    ] = False
    oauth2_metadata: Annotated[
        tuple[str, ...], Field("Provider tokens to include in the metadata: access_token, refresh_token, id_token.")
    ] = ()
    verbose_oidc_logging: Annotated[bool, Field("Accepted and ignored. Claims are never logged.", deprecated=True)] = (
        False
    )
    user_claim: Annotated[str, Field("Claim that identifies the user.", form_required=True)] = ""
    user_claim_json_pointer: Annotated[bool, Field("Whether user_claim is a JSON pointer.")] = False
    bound_audiences: Annotated[
        tuple[str, ...], Field("If set, the JWT's aud claim must contain one of these audiences.", LIMITS)
    ] = ()
    bound_subject: Annotated[str, Field("Subject (sub) that the token must have.")] = ""
    bound_claims: Annotated[
        Mapping[str, Any],
        Field("Additional claims that the JWT must have, each with a value or a list of allowed values.", OBJECT),
    ] = field(default_factory=dict)
    bound_claims_type: Annotated[
        str,
        Field(
            "How bound_claims are matched: string (exactly) or glob (* is a wildcard).", form_choices=("string", "glob")
        ),
    ] = "string"
    claim_mappings: Annotated[
        Mapping[str, str], Field("Map of claims to the metadata keys that they are copied to.", PAIRS)
    ] = field(default_factory=dict)
    groups_claim: Annotated[str, Field("Claim with the groups of the user.")] = ""
    clock_skew_leeway: Annotated[
        int,
        Field("Allowed clock skew, in seconds. 0 means 60 seconds, and a negative value disables it.", SIGNED_SECONDS),
    ] = 0
    expiration_leeway: Annotated[
        int,
        Field(
            "Assumed lifetime of JWTs without an exp claim. 0 means 150 seconds, and a negative value disables it.",
            SIGNED_SECONDS,
        ),
    ] = 0
    not_before_leeway: Annotated[
        int,
        Field(
            "How long before exp a JWT without nbf and iat claims becomes valid. 0 means 150 seconds.", SIGNED_SECONDS
        ),
    ] = 0
    token_policies_template_claims: Annotated[
        bool, Field("Whether {{ .claim }} in token_policies is replaced by the value of the claim.")
    ] = False

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role as API response data, omitting ``poll_interval`` if it is not set."""
        data = StoredRole.wire(self)
        if not self.poll_interval:
            del data["poll_interval"]
        return data

    @override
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
        for name, count in Counter(self.claim_mappings.values()).items():
            if name == "role":
                raise InvalidRequest('metadata key "role" is reserved and may not be a mapping destination')
            if count > 1:
                raise InvalidRequest(f'multiple keys are mapped to metadata key "{name[:64]}"')
        if self.token_policies_template_claims:
            for policy in self.settings.token_policies:
                check_template(policy)


class RoleParams(
    RoleName, TokenParams, fields_of=Role, old=("bound_cidrs", "max_ttl", "num_uses", "period", "policies", "ttl")
):
    refused: ClassVar[Mapping[str, str]] = {"cel_program": "write CEL roles to cel/role/NAME"}


class Roles(PolicyRoles[Role], ConfigRoutes):
    """Role endpoints."""

    stored = Role

    @update("role/{name}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> None:
        """Create or update a role. Settings that are omitted keep their values."""
        role = await self.upsert_role(req, p)
        # Unlike other settings, an omitted role_type is reset to oidc in Vault.
        if (role.role_type == "oidc" or "role_type" not in p.given) and not role.allowed_redirect_uris:
            vault_would_reject("a role needs allowed_redirect_uris, unless the request has role_type=jwt")
