"""The ``consul`` and ``nomad`` secrets engines, which issue dynamic ACL tokens.

Consul and Nomad have nearly the same token API; ``api`` is its client. ``access`` stores the connection settings, and
bootstraps the ACL system if no token is configured. ``tokens`` has the shared routes for roles and credentials.
``consul`` and ``nomad`` add what differs: the settings, the role fields, and how tokens are created and revoked.
"""
