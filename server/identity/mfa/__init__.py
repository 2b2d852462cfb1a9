"""Login MFA: ``identity/mfa`` and ``sys/mfa/validate``.

``methods.py`` and ``enforcements.py`` have the routes. ``records.py`` and ``store.py`` store all of this.
``enforced.py`` decides which logins need a second factor. ``login.py``, which is only imported if there are any, holds
back their tokens. It uses ``factors.py`` to verify second factors, with the help of ``duo.py``, ``okta.py`` and
``pingid.py``. These call external services with ``remote.py``.

``self_service.py`` has the routes with which users manage their own two-factor authentication (2FA). ``status.py``
derives a user's 2FA status from the enforcements, and ``recovery_codes.py`` generates and recognizes recovery codes.
"""
