"""Migrates the ACL policies and password policies of a namespace."""

import re
from collections.abc import Mapping
from typing import Any

from ....common.errors import InvalidRequest
from ....framework.adoption import epoch_seconds, skip_on_error
from ....storage.transactions.store import Transaction
from ...access.policy import parse_policy
from ...access.policy.policies import RESERVED_POLICIES, StoredPolicy
from .old_namespace import OldNamespace

_USER_CONTROLLED_TEMPLATE = re.compile(r"\{\{\s*identity\.(?!entity\.id\s*\}\}|groups\.ids\s*\}\})")
"""Matches identity templates whose values users can choose."""


async def migrate_policies(old: OldNamespace) -> None:
    """Migrate the ACL and password policies, and report features that behave differently or are unsupported."""
    tenant = old.tenant
    for name in old.keys("sys/policy/"):
        path = f"sys/policies/acl/{name}"
        if name in RESERVED_POLICIES:
            continue
        with skip_on_error(old, path):
            try:
                stored = _convert_policy(name, old.json(f"sys/policy/{name}"))
            except InvalidRequest as problem:
                raise InvalidRequest(
                    f"{problem}. Its deny rules no longer apply to tokens that have this policy"
                ) from None
            if stored.policy.expiration is None or stored.policy.expiration > tenant.clock.time():
                async with old.transaction() as txn:
                    tenant.policies.save(txn, stored)
                old.record_migrated("sys/policies/acl", 1)
            else:
                old.record_expired(path)
            if any(rule.mfa_methods for rule in stored.policy.rules):
                old.warn(
                    path,
                    "its mfa_methods have no effect, as in the free editions of Vault and OpenBao: use "
                    "login MFA instead (identity/mfa/login-enforcement)",
                )
            if old.server.is_vault and name != "default" and _USER_CONTROLLED_TEMPLATE.search(stored.text):
                old.warn(
                    path,
                    "a templated rule does not apply to users whose template value contains a wildcard "
                    "(* or +), unless you write the policy with allow_wildcards_in_identity_templates",
                )
    for kind in ("rgp", "egp"):
        for name in old.keys(f"sys/policy-{kind}/"):
            old.warn(f"sys/policies/{kind}/{name}", "Sentinel policies are not supported")

    async def migrate_password_policy(txn: Transaction, name: str, old_policy: Mapping[str, Any]) -> None:
        tenant.passwords.put(txn, name, old_policy["policy"], old_policy.get("entropy_source") or "")

    await old.migrate_each("sys/password_policy/", "sys/policies/password", migrate_password_policy)


def _convert_policy(name: str, old_policy: Mapping[str, Any]) -> StoredPolicy:
    """Convert a stored ACL policy. Raises InvalidRequest if it cannot be parsed."""
    expiration = epoch_seconds(old_policy.get("Expiration"))
    policy = parse_policy(
        name,
        old_policy["Raw"],
        template_slashes=bool(old_policy.get("AllowSlashesInIdentityTemplates", True)),
        template_wildcards=bool(old_policy.get("AllowWildcardsInIdentityTemplates")),
        expiration=expiration or None,
    )
    return StoredPolicy(
        old_policy["Raw"],
        policy,
        version=int(old_policy.get("DataVersion") or 1),
        modified=epoch_seconds(old_policy.get("Modified")),
        cas_required=bool(old_policy.get("CASRequired")),
    )
