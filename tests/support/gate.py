"""A visitor of a protected application, and its proxy, for tests that call a server process without a browser."""

from dataclasses import dataclass, field
from urllib.parse import parse_qsl, urlencode, urlsplit

import requests
from caveau.tests.support.api import Api

LOGIN, VERIFIER = "__Host-caveau-login", "__Host-caveau-verifier"


def protect(api: Api) -> None:
    """Create the application ``app``, which admits everyone."""
    api.write("sys/config/address", {"address": "https://caveau.example"})
    settings = {"client_id": "app", "client_type": "public", "assignments": "allow_all"}
    api.write("identity/oidc/client/app", settings | {"protected_address": "https://app.example"})


@dataclass
class Visitor:
    token: str
    cookies: dict[str, str] = field(default_factory=dict)

    def headers(self, uri: str = "/") -> dict[str, str]:
        cookie = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        forwarded = {"X-Forwarded-Host": "app.example", "X-Forwarded-Method": "GET", "X-Forwarded-Uri": uri}
        return forwarded | {"Sec-Fetch-Mode": "navigate", "Cookie": cookie}

    def open(self, node: Api, uri: str = "/", **headers: str) -> requests.Response:
        headers = self.headers(uri) | {name.replace("_", "-"): value for name, value in headers.items()}
        response = requests.get(f"{node.server.address}/gate/app", headers=headers, allow_redirects=False, timeout=120)
        self.cookies |= response.cookies.get_dict()
        return response

    def code(self, node: Api) -> str:
        query = dict(parse_qsl(urlsplit(self.open(node).headers["Location"]).query))
        return node.write("identity/oidc/provider/default/authorize", query, self.token).body["code"]

    def enter(self, node: Api) -> Visitor:
        self.open(node, "/.caveau/callback?" + urlencode({"code": self.code(node)}))
        assert self.open(node).status_code == 200
        return self
