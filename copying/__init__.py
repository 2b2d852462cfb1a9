"""``operator copy``: copies the contents of a Vault-compatible server to another one through the public API.

Like ``apply`` and ``export``, it discovers and writes objects with ``server/apply``. ``mounts`` does this
for each mount, and adds the credentials that can only be read from the old server's raw storage. ``namespaces`` defines
the order, and ``servers`` wraps both servers. The other modules copy what is more than a set of fields: keys, secret
versions, and objects with server-generated IDs.
"""
