"""An application whose users log in through the OIDC provider."""

import jwt
from caveau.tests.support.api import Api, Reply

PROVIDER = "identity/oidc/provider/default"
CALLBACK = "https://app.example/cb"


def claims_of(token: str) -> dict:
    return jwt.decode(token, options={"verify_signature": False})


class Application:
    def __init__(self, api: Api, **settings: object) -> None:
        self.api = api
        api.write("identity/oidc/key/fast", {"algorithm": "ES256", "allowed_client_ids": "*"})
        settings = {"redirect_uris": CALLBACK, "assignments": "allow_all", "key": "fast", **settings}
        api.write("identity/oidc/client/app", settings)
        client = api.read("identity/oidc/client/app")
        self.id, self.secret = client["client_id"], client["client_secret"]

    def authorize(self, token: str, **parameters: object) -> Reply:
        request = {"client_id": self.id, "response_type": "code", "scope": "openid", "redirect_uri": CALLBACK}
        return self.api.call("POST", f"{PROVIDER}/authorize", request | parameters, token)

    def code(self, token: str, **parameters: object) -> str:
        return self.authorize(token, **parameters).body["code"]

    def exchange(self, code: str, headers: dict | None = None, **parameters: object) -> Reply:
        request = {"grant_type": "authorization_code", "code": code, "redirect_uri": CALLBACK}
        request |= {"client_id": self.id, "client_secret": self.secret}
        return self.api.call("POST", f"{PROVIDER}/token", request | parameters, "", **headers or {})

    def log_in(self, token: str, **parameters: object) -> dict:
        """Return the token response for the user of ``token``."""
        return self.exchange(self.code(token, **parameters)).body

    def refreshes(self, tokens: dict) -> bool:
        return self.exchange("", grant_type="refresh_token", refresh_token=tokens["refresh_token"]).ok

    def knows_user(self, tokens: dict) -> bool:
        return self.api.call(
            "GET", f"{PROVIDER}/userinfo", token="", Authorization=f"Bearer {tokens['access_token']}"
        ).ok


def log_in_with_role(api: Api) -> dict:
    """Write the AppRole ``robot``, and return the ``auth`` of a login."""
    if "approle/" not in api.read("sys/auth"):
        api.write("sys/auth/approle", {"type": "approle"})
    api.write("auth/approle/role/robot", {"role_id": "robot"})
    secret_id = api.write("auth/approle/role/robot/secret-id").data["secret_id"]
    return api.write("auth/approle/login", {"role_id": "robot", "secret_id": secret_id}, "").auth
