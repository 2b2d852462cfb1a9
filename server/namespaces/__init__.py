"""The namespaces of an unsealed server. Each has a ``Tenant`` with its mounts, policies, identity and leases.

``tree`` finds them, ``namespaces`` opens them, ``mount_table`` enables and disables their mounts, and ``mount_system``
offers the server's services to engines. ``server`` declares what the namespaces need from the server.
"""
