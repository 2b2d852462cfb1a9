"""What the index entries in ``sys/`` and ``identity/`` must be, given their records. Only this package knows that.

A *link* is an entry through which a request finds a token, a lease, an entity or a group. Without one, a revocation
would succeed and leave a credential valid, or a disabled user would get a new entity. ``verify`` reports the
corrections that ``scan.py`` finds, and a repair applies them.
"""
