"""Empty time claims, and an ``at_hash`` that does not match."""

import hashlib
import time
from urllib.parse import parse_qsl, urlsplit

import jwt
import pytest
from caveau.framework.formats.base64text import encode_urlsafe
from caveau.tests.restrictions.web_tokens import CALLBACK, Provider
from caveau.tests.storage.seals.fake_kms import serve_json
from caveau.tests.support.rsa_keys import RSA

pytestmark = pytest.mark.slow


def test_claims(api):
    provider = Provider()

    def logs_in_by_jwt(**claims):
        token = jwt.encode({"sub": "ann", "iss": provider.url, "iat": int(time.time()), **claims}, RSA, "RS256")
        return api.call("POST", "auth/jwt/login", {"role": "jwt", "jwt": token}, "").ok

    def logs_in_by_oidc(**claims):
        url = api.write("auth/jwt/oidc/auth_url", {"role": "oidc", "redirect_uri": CALLBACK}, "").data["auth_url"]
        query = dict(parse_qsl(urlsplit(url).query))
        provider.tokens = {"access_token": "a", "id_token": provider.sign(nonce=query["nonce"], **claims)}
        return api.call("POST", "auth/jwt/oidc/callback", {"state": query["state"], "code": "c"}, "").ok

    with serve_json(provider.handle) as address:
        provider.url = f"http://{address}"
        api.write("sys/auth/jwt", {"type": "jwt"})
        api.write("auth/jwt/config", {"oidc_discovery_url": provider.url, "oidc_client_id": "app"})
        api.write("auth/jwt/role/jwt", {"role_type": "jwt", "user_claim": "sub", "bound_subject": "ann"})
        api.write("auth/jwt/role/oidc", {"user_claim": "sub", "allowed_redirect_uris": CALLBACK})
        assert all(logs_in_by_jwt(exp=value, nbf=value) for value in ("", False, []))
        assert not logs_in_by_jwt(exp="", iat=1)  # An empty claim grants no more than a missing one.
        assert logs_in_by_oidc(at_hash="x")
        assert api.server.log.read_text().count("at_hash does not match") == 1
        assert logs_in_by_jwt(exp=None, nbf=0)
        at_hash = encode_urlsafe(hashlib.sha256(b"a").digest()[:16])
        assert all(
            logs_in_by_oidc(**claims) for claims in ({"at_hash": at_hash}, {"at_hash": f"{at_hash}=="}, {"exp": None})
        )
