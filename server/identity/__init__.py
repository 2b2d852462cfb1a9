"""Users and machines: entities, groups, MFA, passkeys, KV grants and the OIDC provider.

``records`` defines the stored objects. ``store`` reads and writes them, using ``directory``. The other modules each
define the routes for one resource, and ``engine`` combines them.
"""
