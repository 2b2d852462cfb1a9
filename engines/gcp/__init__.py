"""The ``gcp`` secrets engine: Google Cloud access tokens and service account keys.

``rolesets`` creates service accounts with the roles in their bindings, while ``static_accounts`` and
``impersonated_accounts`` use existing ones. ``secrets`` issues tokens and keys. ``accounts`` has the code shared by
rolesets and static accounts, ``provisioning`` grants their roles, and ``keys`` manages their keys. ``bindings`` parses
the requested roles, ``resources`` locates the IAM policies of resources, and ``policies`` updates them.
"""

from .gcp import Gcp

__all__ = ["Gcp"]
