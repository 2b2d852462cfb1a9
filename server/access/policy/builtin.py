"""The built-in policies: ``root``, and ``default``, which can be changed."""

from typing import Final

ROOT: Final = ""
"""It has no rules, because ``ACL`` recognizes the policy ``root`` by its name and allows everything."""

DEFAULT: Final = """\
# Basic permissions of every token that is not created without this policy: to manage itself and its own data.
# Unlike "root", this policy can be changed.

# Its own token.
path "auth/token/lookup-self" {
  capabilities = ["read"]
}
path "auth/token/renew-self" {
  capabilities = ["update"]
}
path "auth/token/revoke-self" {
  capabilities = ["update"]
}

# Its capabilities: on given paths, and in total (for the web UI).
path "sys/capabilities-self" {
  capabilities = ["update"]
}
path "sys/internal/ui/resultant-acl" {
  capabilities = ["read"]
}

# Its own entity, if it has one.
path "identity/entity/id/{{identity.entity.id}}" {
  capabilities = ["read"]
}
path "identity/entity/name/{{identity.entity.name}}" {
  capabilities = ["read"]
}

# Leases. Only the owner of a lease knows its id.
path "sys/leases/renew" {
  capabilities = ["update"]
}
path "sys/renew" {
  capabilities = ["update"]
}
path "sys/leases/lookup" {
  capabilities = ["update"]
}

# Its private storage, which is deleted with the token.
path "cubbyhole/*" {
  capabilities = ["create", "read", "update", "delete", "list"]
}

# Response wrapping: wrap data, look up a wrapping token, and unwrap it.
path "sys/wrapping/wrap" {
  capabilities = ["update"]
}
path "sys/wrapping/lookup" {
  capabilities = ["update"]
}
path "sys/wrapping/unwrap" {
  capabilities = ["update"]
}

# Requests that wait for approval: see how many are missing.
path "sys/control-group/request" {
  capabilities = ["update"]
}

# Hashing of data in the request.
path "sys/tools/hash" {
  capabilities = ["update"]
}
path "sys/tools/hash/*" {
  capabilities = ["update"]
}

# Logins through an OIDC provider, which has its own access rules.
path "identity/oidc/provider/+/authorize" {
  capabilities = ["read", "update"]
}
"""

RESPONSE_WRAPPING: Final = """\
path "cubbyhole/response" {
  capabilities = ["create", "read"]
}
path "sys/wrapping/unwrap" {
  capabilities = ["update"]
}
"""
"""The policy of wrapping tokens. Only the server assigns it, and nobody can change it."""

CONTROL_GROUP: Final = """\
path "sys/control-group/request" {
  capabilities = ["update"]
}
path "sys/wrapping/unwrap" {
  capabilities = ["update"]
}
"""
"""The policy of tokens for requests that wait for approval."""
