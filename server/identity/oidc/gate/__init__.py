"""Forward auth, for applications that have no login. Such an application is a client with a ``protected_address``.

``routes.py`` decides about each visitor, with ``public_paths.py``. ``snippet_routes.py`` serves the proxy's
configuration, which ``caddy.py``, ``nginx.py`` and ``traefik.py`` write for a ``site.py``.
"""
