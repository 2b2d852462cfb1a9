"""Creates tokens: the ``token`` auth method, and the logic that all other auth methods share.

``logins`` turns an auth method's response into a token, and ``lockout`` locks users out after repeated failed logins.
``token_auth`` and ``token_creation`` implement the token API, and ``token_roles`` the rules for new tokens.
"""
