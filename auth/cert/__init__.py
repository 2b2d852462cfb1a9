"""The ``cert`` auth method: login with a TLS client certificate.

``certs`` stores the certificate roles (entries), ``chains`` builds the chain to a trusted CA, and ``matching`` checks a
certificate against the constraints of an entry. ``crls`` and ``ocsp`` check for revocation. ``login`` combines them in
the login endpoint.
"""

from .login import CertLogins

__all__ = ["CertLogins"]
