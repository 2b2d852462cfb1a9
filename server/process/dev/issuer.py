"""The built-in token issuer of ``-dev-control``. It stands in for a Kubernetes API server and an OIDC provider.

The real auth methods reach the issuer over HTTP, at ``/v1/sys/dev/issuer``, so a login takes the same code path as in
production. The issuer exists only after a test has called ``sys/dev/auth/TYPE`` with the root token.
"""

import asyncio
import os
import re
import uuid
from collections.abc import Mapping
from typing import Annotated, Any
from urllib.parse import parse_qsl, urlencode, urlsplit

import orjson

from ....common.clock import Clock
from ....common.errors import InvalidRequest, NotFound
from ....common.proxies import proxy_for_url, proxy_variable
from ....framework import Field, Params
from ....framework.formats.jsontext import parse_object
from ....framework.wire import OBJECT
from ...apply.api import Api
from ...http.response import HttpResponse
from ...identity.oidc import signing

_ALGORITHM = "RS256"
_AUDIENCE = "vault"
_CLIENT_ID = "caveau-dev"
_TOKEN_TTL_SECONDS = 3600
_CLI_REDIRECT_URI = "http://localhost:8250/oidc/callback"
_ACCOUNT_PATH = re.compile(r"api/v1/namespaces/([^/]+)/serviceaccounts/([^/]+)")
_NAME = re.compile(r"\w[\w.-]*(/\w[\w.-]*)*", re.ASCII)


class AuthParams(Params):
    """The body of ``sys/dev/auth/jwt``, and the fields that the other types share."""

    role: Annotated[str, Field("Name of the role. It is created unless it exists.")]
    mount: Annotated[str, Field("Path of the auth method. Defaults to its type.")] = ""
    policies: Annotated[tuple[str, ...], Field("Policies of the role.")] = ()
    claims: Annotated[Mapping[str, Any], Field("Claims to add to the JWT, or to replace in it.", OBJECT)] = {}


class KubernetesParams(AuthParams):
    namespace: Annotated[str, Field("Kubernetes namespace of the service account.")] = "default"
    service_account: Annotated[str, Field("Name of the service account. Defaults to the name of the role.")] = ""


class OidcParams(AuthParams):
    redirect_uris: Annotated[tuple[str, ...], Field("Allowed redirect URIs of the role.")] = (_CLI_REDIRECT_URI,)


_PARAMS: dict[str, type[AuthParams]] = {"kubernetes": KubernetesParams, "jwt": AuthParams, "oidc": OidcParams}


class DevIssuer:
    """Signs JWTs, sets up auth methods that trust them, and serves the endpoints that those auth methods call."""

    def __init__(self, url: str, ca_pem: str, clock: Clock, key: signing.KeyPair) -> None:
        self._url, self._ca_pem, self._clock, self._key = url, ca_pem, clock, key

    @classmethod
    async def create(cls, url: str, ca_pem: str, clock: Clock) -> DevIssuer:
        """Create an issuer with a new key. ``url`` is its base URL, and ``ca_pem`` is the CA of ``-dev-tls``."""
        # CI machines often set HTTP_PROXY, and a proxy cannot reach this server, even on an address such as 0.0.0.0.
        if proxy_for_url(url):
            exempt_hosts = proxy_variable("NO_PROXY")
            os.environ["no_proxy"] = f"{exempt_hosts},{urlsplit(url).hostname}".lstrip(",")
        return cls(url, ca_pem, clock, await asyncio.to_thread(signing.generate, _ALGORITHM))

    # Setup, with the root token

    async def set_up(self, api: Api, kind: str, body: Any, oidc_users: dict[str, Any]) -> dict[str, str]:
        """Handle ``sys/dev/auth/KIND``: enable and configure the auth method, write the role, and return the response.

        For OIDC, record in ``oidc_users`` who is logged in at the provider. Raises CaveauError or ApiError.
        """
        params = _parse_params(kind, body)
        mount = params.mount or kind
        if isinstance(params, KubernetesParams):
            config, role, claims = self._kubernetes_setup(params)
        else:
            config = {"oidc_discovery_url": self._url, "oidc_discovery_ca_pem": self._ca_pem}
            config["default_role"] = params.role
            role = {"role_type": kind, "user_claim": "sub", "bound_audiences": [_AUDIENCE]}
            claims = {"sub": params.role, "aud": [_AUDIENCE]}
        if isinstance(params, OidcParams):
            config |= {"oidc_client_id": f"{_CLIENT_ID}/{mount}", "oidc_client_secret": "unused"}
            role |= {"bound_audiences": [], "allowed_redirect_uris": list(params.redirect_uris)}
            claims["aud"] = [config["oidc_client_id"]]
        claims |= params.claims

        if f"{mount}/" not in (await api.read("sys/auth") or {}):
            await api.write(f"sys/auth/{mount}", {"type": kind})
        if default_role := (await api.read(f"auth/{mount}/config") or {}).get("default_role"):
            config["default_role"] = default_role
        await api.write(f"auth/{mount}/config", config)
        role = await _write_role(api, f"auth/{mount}/role/{params.role}", role, params)
        if kind == "oidc":
            oidc_users[config["oidc_client_id"]] = claims, role.get("allowed_redirect_uris") or ()
            return {"issuer": self._url}
        return {"issuer": self._url, "jwt": await self._sign(claims)}

    def _kubernetes_setup(self, params: KubernetesParams) -> tuple[dict[str, Any], dict[str, Any], dict[str, Any]]:
        """Return the auth method's configuration, the settings of a new role, and the claims of a service account."""
        name = params.service_account or params.role
        subject = f"system:serviceaccount:{params.namespace}:{name}"
        account = {"name": name, "uid": _account_uid(params.namespace, name)}
        config = {"kubernetes_host": self._url, "kubernetes_ca_cert": self._ca_pem, "disable_local_ca_jwt": True}
        config["token_reviewer_jwt"] = "unused"  # with one, renewals do not depend on the expiry of the login's JWT
        role = {"bound_service_account_names": [name], "bound_service_account_namespaces": [params.namespace]}
        claims = {"sub": subject, "aud": [_AUDIENCE]}
        kubernetes_claim = {"namespace": params.namespace, "serviceaccount": account}
        return config, role | {"audience": _AUDIENCE}, claims | {"kubernetes.io": kubernetes_claim}

    async def _sign(self, claims: Mapping[str, Any]) -> str:
        """Sign a JWT that is valid from now on the server's clock, unless ``claims`` has other times."""
        now = int(self._clock.time())
        defaults = {"iss": self._url, "iat": now, "nbf": now, "exp": now + _TOKEN_TTL_SECONDS}
        try:
            return await asyncio.to_thread(signing.sign, self._key, defaults | dict(claims))
        except ValueError:  # PyJWT checks the types of some claims
            raise InvalidRequest("invalid claims: a registered claim, such as iss, has the wrong type") from None

    # The endpoints of the issuer, without a token

    async def handle(self, method: str, path: str, query: str, body: bytes, users: Mapping[str, Any]) -> HttpResponse:
        """Serve an endpoint of the issuer. ``users`` is the ``oidc_users`` of ``set_up``. Raises CaveauError."""
        data: Mapping[str, Any]
        match method, path:
            case "GET", ".well-known/openid-configuration":
                data = {
                    "issuer": self._url,
                    "jwks_uri": f"{self._url}/keys",
                    "authorization_endpoint": f"{self._url}/authorize",
                    "token_endpoint": f"{self._url}/token",
                    "response_types_supported": ["code"],
                    "subject_types_supported": ["public"],
                    "id_token_signing_alg_values_supported": [_ALGORITHM],
                }
            case "GET", "keys":
                data = {"keys": [self._key.jwk]}
            case "GET", "authorize":
                return await self._authorize(dict(parse_qsl(query)), users)
            case "POST", "token":
                # The authorization code is the ID token, so the issuer stores nothing. The auth method verifies the
                # token's signature and nonce, and accepts each login only once.
                code = dict(parse_qsl(body.decode(errors="replace"))).get("code", "")
                data = {"id_token": code, "access_token": "unused", "token_type": "Bearer"}
            case "POST", "apis/authentication.k8s.io/v1/tokenreviews":
                data = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "status": self._review(body)}
            case "GET", _ if account := _ACCOUNT_PATH.fullmatch(path):
                data = {"kind": "ServiceAccount", "metadata": {"uid": _account_uid(*account.groups())}}
            case _:
                raise NotFound("")
        return HttpResponse(200, orjson.dumps(data))

    async def _authorize(self, query: Mapping[str, str], users: Mapping[str, Any]) -> HttpResponse:
        """Approve an OIDC login without a prompt, and redirect to the client with a code and the state."""
        claims, allowed_uris = users.get(query.get("client_id", ""), ({}, ()))
        uri = query.get("redirect_uri", "")
        if not uri.isprintable() or _without_port(uri) not in map(_without_port, allowed_uris):
            raise InvalidRequest("unknown client_id or redirect_uri: set up the login with sys/dev/auth/oidc")
        code = await self._sign({"nonce": query.get("nonce", ""), "auth_time": int(self._clock.time()), **claims})
        result = urlencode({"code": code, "state": query.get("state", "")})
        return HttpResponse(302, headers={"Location": f"{uri}{'&' if '?' in uri else '?'}{result}"})

    def _review(self, body: bytes) -> dict[str, Any]:
        """Return the status of a TokenReview. The auth method itself checks the token's times and audience."""
        try:
            claims = signing.verify(str((parse_object(body) or {})["spec"]["token"]), [self._key.jwk])
            user = {"username": claims["sub"], "uid": claims["kubernetes.io"]["serviceaccount"]["uid"]}
        except KeyError, TypeError, ValueError:
            return {"authenticated": False, "error": "this is not a service account token from the built-in issuer"}
        return {"authenticated": True, "user": user}


def _account_uid(namespace: str, name: str) -> str:
    """Derive the UID of a service account, so that the issuer need not store its accounts."""
    return str(uuid.uuid5(uuid.NAMESPACE_URL, f"system:serviceaccount:{namespace}:{name}"))


def _parse_params(kind: str, body: Any) -> AuthParams:
    """Parse the body of ``sys/dev/auth/KIND``. Raises NotFound for an unknown kind, and otherwise InvalidRequest."""
    if kind not in _PARAMS:
        raise NotFound(f"the built-in issuer supports these auth methods: {', '.join(_PARAMS)}")
    if not isinstance(body, dict):
        raise InvalidRequest("the body must be a JSON object")
    if unknown := body.keys() - _PARAMS[kind].specs.keys():
        raise InvalidRequest(f"unknown field {min(unknown)}: valid fields are {', '.join(_PARAMS[kind].specs)}")
    params, _ = _PARAMS[kind].load({name: value for name, value in body.items() if value is not None}, {})
    if not (_NAME.fullmatch(params.role) and _NAME.fullmatch(params.mount or kind)):
        raise InvalidRequest("role and mount must consist of letters, digits, dots, dashes and underscores")
    return params


async def _write_role(api: Api, path: str, defaults: dict[str, Any], params: AuthParams) -> dict[str, Any]:
    """Create a role with ``defaults``, and return its settings.

    An existing role keeps its bindings, so that a test can check which JWTs the role rejects. Only the policies and
    redirect URIs that the request specifies are changed.
    """
    changes = {} if await api.read(path) else defaults
    if "policies" in params.given:
        changes["token_policies"] = list(params.policies)
    if "redirect_uris" in params.given:
        changes["allowed_redirect_uris"] = defaults["allowed_redirect_uris"]
    if changes:
        await api.write(path, changes)
    return await api.read(path) or {}


def _without_port(uri: str) -> str:
    """Remove the port from a redirect URI, because a client on a loopback address may use any port (RFC 8252)."""
    return re.sub(r"^(\w+://[^/?#]*?):\d+(?=[/?]|$)", r"\1", uri)
