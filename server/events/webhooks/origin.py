"""Records where a webhook's permissions came from, and checks that the owner still has them.

A token's policies are a copy, which is acceptable because the token expires. A webhook does not expire, so it also
records the login that assigned those policies, and the generations of the entities on whose authority it was created.

A batch token or a webhook from before release 0.4.0 lacks its account. It is attributed by name.
"""

from dataclasses import replace

from ....common.errors import PermissionDenied
from ....framework.accounts import AssignsPolicies, IssuedInternal
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.storage import ReadView
from ....storage.transactions.prefix import PrefixView
from ...access.policy.policies import normalize_policy_names
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import ACCOUNT, CREATOR, TokenEntry, login_key
from ...identity.accounts import alias_of, login_alias
from ...namespaces.tenant import Tenant
from .webhook import Webhook

_ACCOUNT_NAME_KEYS = {"userpass": "username", "approle": "role_name"}  # in a token's metadata


async def with_caller_as_owner(tenant: Tenant, req: CoreRequest, webhook: Webhook) -> Webhook:
    caller, first = req.caller, await _first_ancestor(tenant, req)
    login, alias_id = await _login_of(tenant, req, first)
    # A child token can have other policies than its login, through sudo or a token role.
    has_own_policies = first.namespace != caller.namespace or not set(caller.policies) <= {"default", *first.policies}
    webhook = replace(
        webhook,
        home=caller.namespace,
        policies=caller.policies,
        entity_id=caller.entity_id,
        creator=tuple(caller.extensions.get(CREATOR, ())),
        login=login,
        alias_id=alias_id,
        alias_metadata=caller.alias_metadata,
        ancestor_policies=dict(caller.ancestor_policies) or None,
        login_home=first.namespace if login and has_own_policies else None,
    )
    # The token is looked up in the same transaction. A concurrent revocation therefore either rejects this request,
    # or comes later and advances these generations.
    return await _with_current_generations(tenant, root_view(req), webhook)


async def _first_ancestor(tenant: Tenant, req: CoreRequest) -> TokenEntry:
    token, yielder = req.caller, CooperativeYield()
    while token.parent:
        if (parent := await tenant.tokens.by_key(root_view(req), token.parent)) is None:  # it is being revoked
            raise PermissionDenied
        token = parent
        await yielder.maybe_yield()
    return token


async def _login_of(tenant: Tenant, req: CoreRequest, token: TokenEntry) -> tuple[tuple[str, ...], str]:
    """Return ``Webhook.login`` and ``alias_id`` for a token. Raises PermissionDenied if its origin is gone."""
    if not token.path.startswith("auth/") or token.path.startswith("auth/token/"):
        return (), ""
    home = await tenant.token_tenant(token)
    if (match := home.router.match(token.path)) is None:  # a batch token outlives its mount
        raise PermissionDenied(hint="the auth method of this token was disabled or moved: log in again")
    engine, accessor = match[0].engine, match[0].entry.accessor
    profile = await home.identity.profile(root_view(req), token.entity_id) if token.entity_id else None
    account = token.extensions.get(ACCOUNT, ())
    if token.internal and isinstance(engine, AssignsPolicies):
        account = engine.login_account(IssuedInternal(token.internal, token.creation_time))
    elif not account and isinstance(engine, AssignsPolicies) and (key := _ACCOUNT_NAME_KEYS.get(match[0].entry.type)):
        account = engine.login_account(IssuedInternal({key: token.meta.get(key, "").lower()}, token.creation_time))
    alias = login_alias(match[0], profile, token) if profile else None
    # A rename may be a new role ID or email address of the same account. In userpass, it means another account.
    alias_id = alias.id if alias and match[0].entry.type != "userpass" else ""
    return (accessor, token.entity_id, alias.name.lower() if alias else "", *account), alias_id


async def with_inferred_login(tenant: Tenant, webhook: Webhook) -> Webhook:
    """Add the login to a webhook of unknown origin, if only one userpass user can have assigned its policies."""
    home = await tenant.token_tenant(webhook.owner())
    profile = await home.identity.profile(home.store, webhook.entity_id)
    if profile is None or len(profile.entity.aliases) != 1 or await is_revoked(tenant, webhook):
        return webhook  # A login would give it another generation, and so undo a revocation.
    (alias,) = profile.entity.aliases
    accessor, name = alias.mount_accessor, alias.name.lower()
    if not any(mount.entry.accessor == accessor and mount.entry.type == "userpass" for mount in home.router):
        return webhook
    inferred = replace(webhook, login=(accessor, webhook.entity_id, name, name))
    policies = await current_policies(tenant, inferred)
    return inferred if policies is not None and set(webhook.policies) <= set(policies) else webhook


async def current_policies(tenant: Tenant, webhook: Webhook) -> tuple[str, ...] | None:
    """Return the token policies that the owner's login would get now, or None if that login no longer exists."""
    if not webhook.login:
        return webhook.policies
    accessor, entity_id, alias_name, *account = webhook.login
    namespace = webhook.home if webhook.login_home is None else webhook.login_home
    home = await tenant.token_tenant(TokenEntry(namespace=namespace))
    mount = next((each for each in home.router if each.entry.accessor == accessor), None)
    if mount is None:
        return None
    if entity_id:
        profile = await home.identity.profile(home.store, entity_id)
        login = login_key(accessor, alias_name)
        alias = (alias_of(profile, login) or profile.entity.alias(webhook.alias_id)) if profile else None
        if alias is None or alias.mount_accessor != accessor:
            return None
    if not account or not isinstance(mount.engine, AssignsPolicies):
        return webhook.policies
    storage = PrefixView(home.store, mount.prefix)
    policies = await mount.engine.account_policies(storage, tuple(account), webhook.policies)
    if policies is None:
        return None
    if webhook.login_home is not None:
        return webhook.policies
    return normalize_policy_names(policies, default="default" in webhook.policies)


async def is_revoked(tenant: Tenant, webhook: Webhook) -> bool:
    """Return whether the webhooks of the owner, or of an entity that created the owner's token, have been revoked."""
    current = await _with_current_generations(tenant, tenant.store, webhook)
    if current.login_generation != webhook.login_generation:
        return True
    return current.generations != webhook.generations if webhook.generations else any(current.generations)


async def _with_current_generations(tenant: Tenant, view: ReadView, webhook: Webhook) -> Webhook:
    generations, count = [], len(webhook.entities)
    for entity_id, namespace in webhook.entities + webhook.logins:
        home = await tenant.token_tenant(TokenEntry(namespace=namespace))
        generations.append(await home.identity.webhook_generations.current(view, entity_id))
    return replace(webhook, generations=tuple(generations[:count]), login_generation="".join(generations[count:]))
