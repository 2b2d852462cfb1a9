"""``iam`` logins, in which an IAM user or role signs a ``GetCallerIdentity`` request."""

from typing import Any

from ...clouds.aws.arn import Principal
from ...common.errors import InvalidRequest, PermissionDenied
from ...framework import Auth, Context, Request
from ...framework.recent_cache import LONG_IDLE_SECONDS, RecentCache
from ...framework.storage import ReadView
from ...framework.stored_record import from_stored, stored_fields
from ..metadata import select_metadata
from . import caller_identity
from .instances import Instances, arn_matches
from .roles import Role

_ARN_CACHE_SIZE = 10_000


class IamLogins(Instances):
    """Login and token renewal for the ``iam`` auth type."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._arns: RecentCache[str, str] = RecentCache(_ARN_CACHE_SIZE, LONG_IDLE_SECONDS)  # IAM roles by unique ID

    async def identify_principal(self, storage: ReadView, method: str, url: str, body: str, headers: Any) -> Principal:
        """Call STS to identify the signer of the request with these parts. Raises InvalidRequest on failure."""
        api = await self.api(storage)
        return await caller_identity.identify(api, caller_identity.parse(method, url, body, headers, api.config))

    async def iam_login(self, req: Request, name: str, principal: Principal) -> Auth:
        """Authenticate a principal against the role ``name``.

        Raises PermissionDenied if the role does not allow the client's address, and InvalidRequest for other failures.
        """
        role = await self.get_role(req.storage, name)
        if role is None:
            raise InvalidRequest(f"entry for role {name} not found")
        if not role.settings.allows(req.remote_address):
            raise PermissionDenied
        if role.auth_type != "iam":
            raise InvalidRequest(f"auth method iam not allowed for role {name}")
        if not await self._is_principal_allowed(req.storage, role, principal):
            raise InvalidRequest(f'IAM Principal "{principal.arn}" does not belong to the role "{name}"')
        if role.inferred_entity_type:
            await self._check_inferred_instance(req.storage, name, role, principal)
        identity = await self.get_identity_config(req.storage)
        values = {
            "account_id": principal.account,
            "auth_type": "iam",
            "canonical_arn": principal.canonical,
            "client_arn": principal.arn,
            "client_user_id": principal.id,
            "inferred_aws_region": role.inferred_aws_region,
            "inferred_entity_id": principal.session if role.inferred_entity_type else "",
            "inferred_entity_type": role.inferred_entity_type,
        }
        meta = select_metadata(values, identity.iam_metadata)
        aliases = {
            "role_id": role.role_id, "unique_id": principal.id, "canonical_arn": principal.canonical,
            "full_arn": principal.arn,
        }  # fmt: skip
        return role.settings.auth(
            req.remote_address,
            display_name=f"{principal.name}/{principal.session}".rstrip("/"),
            meta={**meta, "role_id": role.role_id},
            alias_name=aliases[identity.iam_alias],
            alias_meta=meta,
            internal={"role": name, "principal": stored_fields(principal)},
        )

    async def renew_iam(self, req: Request, auth: Auth) -> Auth:
        """Renew an ``iam`` token if the role still allows its principal."""
        name, principal = auth.internal["role"], from_stored(Principal, auth.internal["principal"])
        role = await self.role_for_token(req.storage, auth)
        if not await self._is_principal_allowed(req.storage, role, principal):
            raise InvalidRequest(f'role "{name}" no longer bound to ARN "{principal.canonical}"')
        if role.inferred_entity_type:
            await self._check_inferred_instance(req.storage, name, role, principal)
        return role.settings.renewed(auth, whatever_policies=True)

    async def _is_principal_allowed(self, storage: ReadView, role: Role, principal: Principal) -> bool:
        """Return whether ``bound_iam_principal_arn`` allows the principal. Raises InvalidRequest if an IAM lookup
        fails.
        """
        bound = role.bound_iam_principal_arn
        if not bound or principal.id in role.bound_iam_principal_id:
            return True
        if not role.resolve_aws_unique_ids and principal.canonical in bound:
            return True
        prefixes = [arn for arn in bound if arn.endswith("*")]
        if not prefixes or principal.kind != "assumed-role":  # A user's ARN already includes its path.
            return arn_matches(principal.arn, prefixes)
        if arn_matches(principal.canonical.removesuffix(principal.name), prefixes):
            return True
        if (full_arn := self._arns.get(principal.id)) is None:
            resolved = await self.describe_principal(storage, principal)
            if resolved.id != principal.id:  # The IAM role was recreated with the same name.
                return False
            self._arns.put(principal.id, full_arn := resolved.arn)
        return arn_matches(full_arn, prefixes)

    async def _check_inferred_instance(self, storage: ReadView, name: str, role: Role, principal: Principal) -> None:
        """Raise InvalidRequest unless the principal's session name is the ID of an EC2 instance that the role
        allows.
        """
        id, region = principal.session, role.inferred_aws_region
        try:
            if not id:
                raise InvalidRequest("the caller's ARN is not an assumed-role ARN")
            instance = await self.describe_instance(storage, id, region, principal.account)
        except InvalidRequest as error:
            raise error.during(f'failed to verify "{id}" as a valid EC2 instance in region {region}') from None
        await self.check_instance(storage, name, role, instance)
