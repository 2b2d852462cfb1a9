"""The ``jwt`` and ``oidc`` auth methods: login with a JSON Web Token (JWT) from an external issuer.

``config`` stores the issuer, and ``keysets`` fetches its keys and verifies signatures. ``roles`` defines which tokens
may log in, ``claims`` checks their claims, and ``login_base`` builds the login response. Clients either send a JWT
(``login``, or ``cel`` for CEL roles), or the user logs in at an OIDC provider (``oidc``, ``provider`` and ``states``).
"""

from .login import JwtLogins

__all__ = ["JwtLogins"]
