"""The ``ldap`` auth method: users log in with their password from an LDAP directory, such as Active Directory.

``config`` stores the connection settings and the user and group searches. ``members`` maps users and groups to
policies. ``directory`` is the LDAP client, ``login`` has the login endpoint, and ``rotation`` rotates the password of
the bind account.
"""

from .rotation import LdapLogins

__all__ = ["LdapLogins"]
