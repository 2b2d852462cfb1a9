"""The ``ldap`` secrets engine: accounts in an LDAP directory, such as OpenLDAP or Active Directory.

``config`` holds the connection settings, and ``directory`` is the client. ``roles`` and ``credentials`` create dynamic
accounts from the templates in ``ldif``. ``static_roles`` rotates the passwords of existing accounts, and ``check_outs``
checks out the service accounts of a ``library`` set. ``managed`` ensures that each account belongs to only one static
role or set.
"""

from .ldap import Ldap

__all__ = ["Ldap"]
