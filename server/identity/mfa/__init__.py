"""Login MFA: ``identity/mfa`` and ``sys/mfa/validate``.

``methods.py`` and ``enforcements.py`` define the routes, and ``records.py`` and ``store.py`` the storage.
``enforcer.py`` decides which logins require MFA. ``login.py``, which is only imported if any do, withholds their
tokens. It verifies credentials with ``factors.py``, which delegates to ``duo.py``, ``okta.py`` and ``pingid.py``. These
call the external providers through ``remote.py``.

``self_service.py`` has the routes with which users manage their own two-factor authentication (2FA). ``status.py``
derives a user's 2FA status from the enforcements, and ``recovery_codes.py`` generates and recognizes recovery codes.
``own_passkeys.py`` has the routes for a user's passkeys, and ``passkey_factor.py`` verifies them during a login.
"""
