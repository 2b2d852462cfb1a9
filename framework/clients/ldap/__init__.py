"""The LDAP client that the ``ldap`` auth method and secrets engine share.

``settings`` declares the connection settings. ``connection`` binds and searches; it needs the ldap3 package, so import
it lazily. ``threads`` runs it outside the event loop.
"""
