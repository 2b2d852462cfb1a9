"""Users and machines: entities, groups, MFA, passkeys, KV grants and the OIDC provider.

``store`` has the stored records. ``login`` completes a login, ``credentials`` revokes access, and ``accounts`` reaches
the users in auth mounts. Each other package is one feature, with its routes.
"""
