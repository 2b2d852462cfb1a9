"""``identity/oidc``: identity tokens, and an OpenID provider for other applications.

Identity tokens are implemented in ``keys.py``, ``roles.py`` (including token and introspect) and ``wellknown.py``
(including the issuer). The provider is configured in ``clients.py``, ``scopes.py`` and
``providers.py``, and its flows are in ``authorize.py``, ``token.py`` (including userinfo), ``refresh.py`` and
``logout.py``. ``session.py`` has its access to tokens. ``parameters.py``, ``signing.py`` and ``template.py`` do no I/O.
``applications.py`` lists a user's applications, and ``records.py`` defines the stored records.
``gate/`` implements forward auth, for applications that have no login. ``protected_addresses.py``,
``protected_clients.py`` and ``missing_factors.py`` check their settings.
"""
