"""The pki secrets engine: certificate authorities, and the certificates that they issue.

``authorities`` has the issuers and keys of a mount. ``role_fields``, ``name_policy``, ``lifetimes`` and
``x509_extensions`` decide what a certificate may contain. ``certificate_builder`` and ``crl_builder`` sign with
``cryptography``'s builders, and ``der`` covers what those cannot express. ``lenient_der`` reads CSRs and certificates.
``issuance`` signs certificates, also for ACME. ``store``, ``revocation_store`` and ``crl_store`` load and save data.
The other modules have the routes, which ``pki`` combines into the engine.
"""

from .pki import Pki

__all__ = ["Pki"]
