"""Login MFA: ``identity/mfa`` and ``sys/mfa/validate``.

``methods.py`` and ``enforcements.py`` define the routes, and ``identity/store/mfa_records.py`` the storage.
``enforcer.py`` decides which logins require MFA. ``login.py``, which is only imported if any do, withholds their
tokens. It verifies credentials with ``factors.py``, which delegates to ``duo.py``, ``okta.py`` and ``pingid.py``. These
call the external providers through ``remote.py``.

``changes.py`` is the only code that changes a user's factors, ``proof.py`` verifies a user's own request for a change,
and ``requirements.py`` applies the same rule to changes of entities and aliases. ``status.py`` derives a user's
two-factor authentication (2FA) status from the enforcements. ``self_service.py`` and ``own_passkeys.py`` have the
routes with which users manage their own factors. ``recovery_codes.py`` generates and recognizes recovery codes.
"""
