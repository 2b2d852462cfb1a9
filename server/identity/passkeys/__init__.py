"""Passkeys (WebAuthn): what the passwordless login and login MFA have in common.

``identity/store/passkey_records.py`` has the stored records, ``challenges.py`` issues challenges, and ``ceremonies.py``
builds the options for a browser and verifies its responses. ``identity/accounts.py`` binds passkeys to userpass
accounts. The routes are in ``../passkey_login.py``, ``../invitations.py`` and ``../mfa/own_passkeys.py``.
"""
