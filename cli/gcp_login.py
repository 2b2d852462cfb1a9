"""GCP login: signs a JWT with the key of a Google Cloud service account."""

from __future__ import annotations

import json
import os


def build_login_body(role: str, credentials: str, minutes: int, now: float) -> dict[str, str]:
    """Build the login request body with a signed JWT that expires in ``minutes``.

    ``credentials`` is the JSON key of the service account. If it is empty, the file in GOOGLE_APPLICATION_CREDENTIALS
    is used. Raises ValueError if the key is invalid, and OSError if the file cannot be read.
    """
    import jwt  # imported lazily because it is slow to load

    if not credentials and (file := os.environ.get("GOOGLE_APPLICATION_CREDENTIALS")):
        with open(file, encoding="utf-8") as key_file:
            credentials = key_file.read()
    try:
        key = json.loads(credentials)
        claims = {"sub": key["client_email"], "aud": f"vault/{role}", "exp": int(now) + 60 * minutes}
        # The single-file client uses the host's PyJWT, which has no Key before 2.16.
        private = jwt.Key.load(key["private_key"], "RS256") if hasattr(jwt, "Key") else key["private_key"]
        signed = jwt.encode(claims, private, "RS256", {"kid": key["private_key_id"]})
    except (ValueError, KeyError, TypeError, jwt.PyJWTError):
        raise ValueError("credentials must be the JSON key of a service account") from None
    return {"role": role, "jwt": signed}
