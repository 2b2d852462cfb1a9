"""Forward auth: decides for a reverse proxy whether a visitor may use an application that has no login of its own.

Such an application is a client with a ``protected_address``. The gate acts as its OIDC client: it sends the visitor to
the default provider, and exchanges the authorization code for a cookie on the application's host. Requests arrive only
through ``http/edge/gate.py``.

A login is stored as a ``RefreshGrant``, so that every event that revokes refresh tokens revokes it too, even on a node
of an earlier release. The grant has neither a provider nor a token hash, so no refresh token can match it.
"""

import hashlib
import html
import math
import re
from typing import Annotated, Final
from urllib.parse import parse_qsl, quote, urlencode

from .....common.errors import CaveauError, NotFound, PermissionDenied, Unavailable
from .....common.formats.cookies import HostCookie
from .....framework import Field, Params, Response, read, update
from .....framework.formats.base64text import encode_urlsafe
from .....framework.trials import is_loopback
from ....access.requests.request import CoreRequest
from ....access.tokens.entry import random_id
from ...store.records import Profile
from ...store.refresh_grants import RefreshGrant
from ..authorize import code_name
from ..protected_addresses import CALLBACK_PATH
from ..records import DAY, GATE_LOGIN_SECONDS, GATE_PROVIDER, Client, Code, Provider
from ..token import TokenRoutes
from .public_paths import is_public

LOGIN_COOKIE: Final = HostCookie("__Host-caveau-login", GATE_LOGIN_SECONDS, "Lax")
VERIFIER_COOKIE: Final = HostCookie("__Host-caveau-verifier", DAY, "Lax")
"""The PKCE verifier, which ties a code to the browser that began the login. All tabs share it."""
_SECRET_LENGTH: Final = 43
_LOGIN_PATTERN: Final = re.compile(r"([\w-]{1,128})\.(\w{43})", re.ASCII)  # the entity's ID and the secret
_VERIFIER_PATTERN: Final = re.compile(r"\w{43}", re.ASCII)
_ANONYMOUS: Final = {
    "Remote-Admitted": "yes", "Remote-User": "", "Remote-Name": "", "Remote-Email": "", "Remote-Groups": "",
}  # fmt: skip
"""An admission has all these headers, even empty ones. Some proxies keep the visitor's if the response lacks one."""
_RESERVED_PREFIX: Final = "/.caveau/"
_LOGOUT_PATH: Final = "/.caveau/logout"
_RETURN_PATH_PATTERN: Final = re.compile(r"/[!-~]*")
_MAX_RETURN_PATH_LENGTH: Final = 2000  # when it is encoded; proxies limit the size of response headers
# Proxies and applications strip the ends of a value and split a list at commas, which could yield another name.
_UNSAFE_IN_HEADER: Final = re.compile(r"[\x00-\x1f\x7f%]|\A\s|\s\Z")


class GateParams(Params):
    name: Annotated[str, Field("Name of the protected application's client.")]


class BrowserLogoutParams(Params):
    keep_own: Annotated[bool, Field("Keep the logins if they are those of the user whose token the request has.")] = (
        False
    )


class GateRoutes(TokenRoutes):
    @read("oidc/gate/{name}", auth=False, hidden=True, not_in_vault=True)
    async def check_gate(self, req: CoreRequest, p: GateParams) -> Response:
        """Decide whether a reverse proxy may admit a visitor. This is served only as /gate/NAME."""
        client, provider = await self._application(req, p.name)
        headers, login_host = req.logical_request.headers, self.login_host(req, provider)
        origin = client.gate_origin(headers["x-forwarded-host"], login_host)
        if problem := _proxy_problem(req, origin):
            return _page(403, problem)
        if headers["replaces-identity"] and is_public(headers["x-forwarded-uri"], client.public_paths):
            return Response(status=200, bare=True, headers=dict(_ANONYMOUS))
        user = await self._logged_in_user(req, client, origin, self.login_site(login_host, provider))
        if user is None:
            if not _is_navigation(req):
                return _page(401, "Log in first.")
            return self._begin_login(req, client, provider, origin)
        await self._check_assignment(req, client, user)
        has_email = await self.identity.emails.is_first_holder(self.identity.area.committed, user.entity)
        return Response(status=200, bare=True, headers=_identity_headers(user, has_email=has_email))

    @update("oidc/gate/{name}", auth=False, hidden=True, not_in_vault=True)
    async def finish_gate_login(self, req: CoreRequest, p: GateParams) -> Response:
        """Exchange an authorization code for the cookie of a protected application, or revoke that cookie. This is
        served only as /gate/NAME."""
        client, provider = await self._application(req, p.name)
        headers, login_host = req.logical_request.headers, self.login_host(req, provider)
        origin = client.gate_origin(headers["x-forwarded-host"], login_host)
        if problem := _proxy_problem(req, origin):
            return _page(403, problem)
        path, _, query_text = headers["x-forwarded-uri"].partition("?")
        if path == _LOGOUT_PATH:
            # The logout page finds the browser's logins by a cookie, which the browser may have discarded.
            grants, view = self.identity.refresh_grants, self.identity.view(req)
            if (login := _login_in_cookie(req)) and await grants.get(view, *login):
                grants.delete(view, *login)
            return _redirect(self._provider_page(req, provider, "logout"))
        query = dict(parse_qsl(query_text))
        if "error" in query:  # Anyone can write this URL, so the page does not show its text.
            return _page(403, "Your account may not use this application.", can_log_out=True)
        verifier = VERIFIER_COOKIE.read(headers["cookie"])
        if not _VERIFIER_PATTERN.fullmatch(verifier):  # Starting again would loop in a browser that rejects cookies.
            return _page(401, "The login has expired, or your browser does not accept cookies from this application.")
        return_url = origin + _return_path(query.get("state", ""))
        code = await self._take_gate_code(req, client, origin, query.get("code", ""), verifier)
        user = None if code is None else await self._user_of_code(req, code)
        if code is None or user is None or _has_moved(code, self.login_site(login_host, provider)):
            # For example, another tab has replaced the verifier. The login starts again.
            return _redirect(return_url)
        await self._check_assignment(req, client, user)
        self.tokens.audit_as(req, user, allowed=True)
        if not (cookie := await self._store_login(req, client, origin, code, user)):
            return _page(403, "The account with which you logged in no longer exists.", can_log_out=True)
        return _redirect(return_url, LOGIN_COOKIE.header(cookie))

    @update("oidc/browser/logout", auth=False, login_listener=True, not_in_vault=True)
    async def log_out_browser(self, req: CoreRequest, p: BrowserLogoutParams) -> Response:
        """Revoke this browser's logins to protected applications. A cookie identifies the browser."""
        if p.keep_own and req.token is not None:
            await self.tokens.log_out_other_user(req, req.token)
            return Response()
        return Response(headers=await self.tokens.log_out_browser(req))

    async def _application(self, req: CoreRequest, name: str) -> tuple[Client, Provider]:
        # A server that has never had namespaces ignores the one in a request, so the whole path is compared.
        is_for_gate = req.logical_request.gate == req.namespace.path + name
        client = await self.oidc.clients.get(req.storage, name) if is_for_gate else None
        if client is None or not client.protected_address:
            raise NotFound("there is no protected application at this path")
        provider = await self.oidc.providers.get(req.storage, GATE_PROVIDER)
        assert provider is not None  # it is built in
        if not (provider.allows(client.client_id) and client.authorization_code):
            raise Unavailable("the application's client lacks authorization_code, or the default provider excludes it")
        return client, provider

    async def _logged_in_user(self, req: CoreRequest, client: Client, origin: str, login_site: str) -> Profile | None:
        if (login := _login_in_cookie(req)) is None:
            return None
        entity_id, name = login
        grants, view = self.identity.refresh_grants, self.identity.area.committed
        grant = await grants.get_cached(view, entity_id, name)
        if grant is None or not client.has_gate_login(grant) or grant.protected_address != origin:
            return None
        if self.clock.time() >= grant.expire_time or _has_moved(grant, login_site):
            return None
        user = await self.enabled_profile(entity_id)
        is_current = user is not None and user.id == entity_id and await self.tokens.has_login(req, grant, user)
        return user if is_current else None

    async def _check_assignment(self, req: CoreRequest, client: Client, user: Profile) -> None:
        """Raise PermissionDenied, which is audited with the user, unless the user may use the application now."""
        if not await self.oidc.is_assigned(req.storage, client, user):
            self.tokens.audit_as(req, user, allowed=False)
            error = PermissionDenied("permission denied: the user is not assigned to this application")
            error.response = _page(403, f"The user {user.name} may not use this application.", can_log_out=True)
            raise error

    def _begin_login(self, req: CoreRequest, client: Client, provider: Provider, origin: str) -> Response:
        headers = req.logical_request.headers
        verifier = VERIFIER_COOKIE.read(headers["cookie"])
        if not _VERIFIER_PATTERN.fullmatch(verifier):
            verifier = random_id(_SECRET_LENGTH)
        query = {
            "client_id": client.client_id,
            "redirect_uri": origin + CALLBACK_PATH,
            "response_type": "code",
            "scope": "openid",
            "code_challenge": _challenge(verifier),
            "code_challenge_method": "S256",
            "state": _return_path(headers["x-forwarded-uri"]),
        }
        page = self._provider_page(req, provider, "authorize")
        return _redirect(f"{page}?{urlencode(query)}", VERIFIER_COOKIE.header(verifier))

    def _provider_page(self, req: CoreRequest, provider: Provider, page: str) -> str:
        url = self.oidc_url(req, provider.issuer, f"/provider/{GATE_PROVIDER}/{page}", "ui/vault")
        if not (url.startswith("https://") or is_loopback(url)):
            # The browser would discard its ID, and a logout would then miss its logins.
            raise CaveauError("protected applications need a public address with HTTPS: set sys/config/address")
        return url

    async def _take_gate_code(
        self, req: CoreRequest, client: Client, origin: str, raw_code: str, verifier: str
    ) -> Code | None:
        """Consume an authorization code of this client. Return it if it is valid for the browser with ``verifier``."""
        code = await self.oidc.codes.get(req.storage, code_name(raw_code))
        if code is None or not client.is_same(code.client_id, code.client_instance):
            return None
        self.delete_code(req, raw_code, code)
        expected = (GATE_PROVIDER, origin + CALLBACK_PATH, "S256", _challenge(verifier))
        matches = (code.provider, code.redirect_uri, code.code_challenge_method, code.code_challenge) == expected
        return code if matches and code.expires > self.clock.time() else None

    async def _user_of_code(self, req: CoreRequest, code: Code) -> Profile | None:
        """Return the user of a code, or None if they have logged out or lost their account since it was issued."""
        user, source = await self.enabled_profile(code.entity_id), await self.tokens.code_source(req, code)
        return None if user is None or source is None or await self._is_revoked(req, source, user) else user

    async def _store_login(self, req: CoreRequest, client: Client, origin: str, code: Code, user: Profile) -> str:
        """Store a login and return the value of its cookie, or "" if the user's alias, account or role was deleted."""
        if (login := await self.tokens.alias_and_account(req, code, user)) is None:
            return ""
        alias, account = login
        now, secret = self.clock.time(), random_id(_SECRET_LENGTH)
        grant = RefreshGrant(
            provider="",
            client_id=client.client_id,
            client_instance=client.instance,
            scopes=(),
            session=code.session,
            alias_id=alias.id,
            auth_time=code.auth_time,
            creation_time=now,
            expire_time=min(now + GATE_LOGIN_SECONDS, code.auth_time + (client.login_ttl or math.inf)),
            rotation_time=now,
            rotation_key="",
            account=account,
            has_mfa=code.has_mfa,
            protected_address=origin,
            browser_id=code.browser_id,
            login_site=code.login_site,
            browser=await self.tokens.browser_name(req, code),
        )
        if not await self.tokens.has_login(req, grant, user):
            return ""
        grants, view = self.identity.refresh_grants, self.identity.view(req)
        # The new cookie replaces the browser's previous one.
        await grants.revoke(
            view, user.id, lambda old: (old.protected_address, old.browser_id) == (origin, code.browser_id)
        )
        await grants.add(view, user.id, _grant_name(secret), grant, self.clock.earliest())
        return f"{user.id}.{secret}"


def _login_in_cookie(req: CoreRequest) -> tuple[str, str] | None:
    """Return the entity's ID and the name of the grant that the visitor's cookie claims."""
    match = _LOGIN_PATTERN.fullmatch(LOGIN_COOKIE.read(req.logical_request.headers["cookie"]))
    return match and (match[1], _grant_name(match[2]))


def _has_moved(login: Code | RefreshGrant, login_site: str) -> bool:
    """Under another name, the server does not get the browser's ID, so a logout would miss this login."""
    return login.login_site != login_site if login.login_site else not login_site.startswith("@")


def _proxy_problem(req: CoreRequest, origin: str) -> str:
    """Return why a request cannot be a visit to this application, or "". The host never selects the application."""
    headers = req.logical_request.headers
    if not (headers["x-forwarded-method"] and headers["x-forwarded-uri"].startswith("/")):
        return "The proxy must send the visitor's method and path in X-Forwarded-Method and X-Forwarded-Uri."
    if not origin:
        return "The host that the proxy has sent is not this application's, or belongs to another application."
    return ""


def _is_navigation(req: CoreRequest) -> bool:
    """Return whether the browser is loading a page. A script could not follow a login, and a form would lose its
    data."""
    headers = req.logical_request.headers
    mode = headers["sec-fetch-mode"]
    # A page load that a service worker passes on has the mode same-origin.
    is_page = "text/html" in headers["accept"] if mode in ("", "same-origin") else mode == "navigate"
    return is_page and headers["x-forwarded-method"] in ("GET", "HEAD")


def _return_path(uri: str) -> str:
    """Return the path and query to open after a login. It follows the stored origin, so it cannot leave that site."""
    is_usable = _RETURN_PATH_PATTERN.fullmatch(uri) and len(quote(uri, safe="")) <= _MAX_RETURN_PATH_LENGTH
    return uri if is_usable and not uri.startswith(_RESERVED_PREFIX) else "/"


def _identity_headers(user: Profile, *, has_email: bool) -> dict[str, str]:
    groups = sorted(_header_value(group.name).replace(",", "%2C") for group in user.groups)
    return _ANONYMOUS | {
        "Remote-User": _header_value(user.name),
        "Remote-Name": _header_value(user.metadata.get("name") or user.name),
        "Remote-Email": _header_value(user.metadata["email"]) if has_email else "",
        "Remote-Groups": ",".join(groups),
    }


def _header_value(text: str) -> str:
    return _UNSAFE_IN_HEADER.sub(lambda match: quote(match[0]), text)


def _challenge(verifier: str) -> str:
    return encode_urlsafe(hashlib.sha256(verifier.encode()).digest())


def _grant_name(secret: str) -> str:
    """Return the storage name of a login. It is a hash, because storage keys are not encrypted."""
    return hashlib.sha256(f"gate:{secret}".encode()).hexdigest()


def _redirect(url: str, headers: dict[str, str] | None = None) -> Response:
    return Response(status=302, body=b"", content_type="text/plain", headers={"Location": url, **(headers or {})})


def _page(status: int, message: str, *, can_log_out: bool = False) -> Response:
    """Build the page that the visitor sees instead of the application."""
    logout = f' or <a href="{_LOGOUT_PATH}">log out</a>' if can_log_out else ""
    text = (
        '<!doctype html><html lang="en"><meta name="viewport" content="width=device-width"><title>No access</title>'
        f'<h1>No access</h1><p>{html.escape(message)}</p><p><a href="/">Try again</a>{logout}.</p></html>\n'
    )
    return Response(status=status, body=text.encode(), content_type="text/html; charset=utf-8")
