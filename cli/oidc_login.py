"""``login -method=oidc``: the user logs in with a browser, which is redirected to a local HTTP listener.

If the role's ``callback_mode`` is direct or device, the browser may be on another machine, and the command polls the
server until the login is complete.
"""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import http.server
import secrets
import sys
import time
import webbrowser
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from ..common.booleans import BOOLEANS
from .envelope import Secret
from .http.client import Client, ClientError

_CALLBACK_PARAMS = ("state", "code", "id_token")
_LOGIN_TIMEOUT_SECONDS = 600.0
_SLOW_DOWN_SECONDS = 5.0
# The page does not claim success, because the server may still reject the login.
_CALLBACK_PAGE = (
    b'<!DOCTYPE html><html lang="en"><meta charset="utf-8"><title>Return to the terminal</title>'
    b'<body style="font: 16px/1.5 system-ui, sans-serif; margin: 12vh auto; max-width: 32rem">'
    b"<h1>Return to the terminal</h1><p>It shows whether you are logged in. You can close this window.</p>"
)


def log_in(client: Client, mount: str, config: dict[str, Any]) -> Secret:
    """Run the OIDC login flow, and return the server's login response.

    ``config`` has the K=V options: ``role``, ``callbackmode``, ``listenaddress``, ``port``, ``callbackhost``,
    ``callbackport``, ``callbackmethod`` and ``skip_browser``. Raises ClientError if the login fails, and OSError if the
    listener cannot be opened.
    """
    nonce = secrets.token_urlsafe(24)
    mode = config.get("callbackmode", "client")
    if mode in ("direct", "device"):
        flow = _start_flow(
            client, mount, config, _direct_redirect_uri(client, mount, config) if mode == "direct" else "", nonce
        )
        if "state" not in flow:
            raise ClientError(f"callbackmode={mode} requires a role with the same callback_mode")
        return _poll(client, mount, flow, nonce)
    if mode != "client":
        raise ClientError("callbackmode must be client, direct or device")
    port = str(config.get("port", 8250))
    if not (port.isascii() and port.isdigit() and int(port[:6]) < 1 << 16):
        raise ClientError("port must be a number up to 65535")
    with _CallbackServer((str(config.get("listenaddress", "localhost")), int(port))) as listener:
        host_port = f"{config.get('callbackhost', 'localhost')}:{config.get('callbackport', listener.server_port)}"
        uri = f"{config.get('callbackmethod', 'http')}://{host_port}/oidc/callback"
        flow = _start_flow(client, mount, config, uri, nonce, direct_uri=_direct_redirect_uri(client, mount, {}))
        if "state" in flow:
            return _poll(client, mount, flow, nonce)
        callback = listener.wait()
    if callback.get("error"):
        raise ClientError(f"{callback['error']}: {callback.get('error_description', 'no reason given')}")
    params = {name: callback[name] for name in _CALLBACK_PARAMS if name in callback}  # some providers add more
    return _require_token(client.read(f"auth/{mount}/oidc/callback", {**params, "client_nonce": nonce}))


def _direct_redirect_uri(client: Client, mount: str, config: dict[str, Any]) -> str:
    """Return the redirect URI for the direct callback mode, which points to the server itself."""
    address, base = client.settings.address, client.settings.address.text
    if config.keys() & {"callbackmethod", "callbackhost", "callbackport"}:
        host_port = f"{config.get('callbackhost', address.host)}:{config.get('callbackport', address.port)}"
        base = f"{config.get('callbackmethod', address.scheme)}://{host_port}"
    return f"{base}{address.prefix}/v1/{client.settings.namespace}auth/{mount}/oidc/callback"


def _start_flow(
    client: Client, mount: str, config: dict[str, Any], uri: str, nonce: str, *, direct_uri: str = ""
) -> dict[str, Any]:
    """Request an authorization URL, show it to the user, and return the response data.

    ``uri`` is the redirect URI. ``direct_uri`` is tried if the role turns out to use the direct callback mode, or
    rejects ``uri``. Raises ClientError if the server returns no URL.
    """
    role = config.get("role", "")

    def begin(uri: str) -> dict[str, Any]:
        body = {"role": role, "redirect_uri": uri, "client_nonce": nonce}
        return (client.write(f"auth/{mount}/oidc/auth_url", body) or {}).get("data") or {}

    flow = begin(uri)
    is_direct = "state" in flow and "user_code" not in flow
    if direct_uri and (is_direct or not flow.get("auth_url")):
        direct_flow = begin(direct_uri)
        flow = direct_flow if "state" in direct_flow else flow
    if not flow.get("auth_url"):
        raise ClientError(f"Unable to authorize role {role!r} with redirect_uri {uri!r}. Check server logs")
    _show_auth_url(flow, skip_browser=BOOLEANS.get(str(config.get("skip_browser")).lower(), False))
    return flow


def _show_auth_url(flow: dict[str, Any], *, skip_browser: bool) -> None:
    """Print the authorization URL and any user code, and open a browser unless it is skipped or a device flow."""
    url = flow["auth_url"]
    if "user_code" not in flow and not skip_browser and webbrowser.open(url):
        print("Complete the login via your OIDC provider. Launching browser to:\n", file=sys.stderr)
    else:
        print("Complete the login via your OIDC provider. Open this address in a browser:\n", file=sys.stderr)
    print(f"    {url}\n", file=sys.stderr)
    if code := flow.get("user_code"):
        print(f"If you are asked for a code, type {code}\n", file=sys.stderr)
    print("Waiting for OIDC authentication to complete...", file=sys.stderr, flush=True)


def _poll(client: Client, mount: str, flow: dict[str, Any], nonce: str) -> Secret:
    """Poll the server until a direct or device login completes. Raises ClientError on failure or after 10 minutes."""
    interval, deadline = float(flow.get("poll_interval") or 5), time.monotonic() + _LOGIN_TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        time.sleep(interval)
        try:
            return _require_token(
                client.write(f"auth/{mount}/oidc/poll", {"state": flow["state"], "client_nonce": nonce})
            )
        except ClientError as error:
            if "slow_down" in str(error):
                interval += _SLOW_DOWN_SECONDS
            elif "authorization_pending" not in str(error):
                raise
    raise ClientError("the login was not completed in time")


def _require_token(secret: Secret | None) -> Secret:
    """Return ``secret`` if it contains a token or is wrapped. Raises ClientError otherwise."""
    if not secret or not (secret.get("auth") or secret.get("wrap_info")):
        raise ClientError("the server returned no token")
    return secret


class _CallbackServer(http.server.HTTPServer):
    """A local HTTP server that receives the browser's redirect after the login."""

    def __init__(self, address: tuple[str, int]) -> None:
        super().__init__(address, _CallbackHandler)
        self.query: dict[str, str] | None = None

    def wait(self) -> dict[str, str]:
        """Serve requests until the callback arrives, and return its parameters. Raises ClientError on timeout."""
        deadline = time.monotonic() + _LOGIN_TIMEOUT_SECONDS
        while self.query is None:
            self.timeout = deadline - time.monotonic()
            if self.timeout <= 0:
                raise ClientError("the login was not completed in time")
            self.handle_request()
        return self.query


class _CallbackHandler(http.server.BaseHTTPRequestHandler):
    server: _CallbackServer
    timeout = 10

    def do_GET(self) -> None:
        self._handle_callback(urlsplit(self.path).query)

    def do_POST(self) -> None:  # response_mode=form_post
        """Handle an OIDC callback whose parameters are in a form body, of which at most 1 MiB is read."""
        self._handle_callback(
            self.rfile.read(min(int(self.headers.get("Content-Length") or 0), 1 << 20)).decode("latin-1")
        )

    def _handle_callback(self, query: str) -> None:
        """Store the callback parameters and send the confirmation page. Any other path returns 404."""
        if urlsplit(self.path).path != "/oidc/callback":
            self.send_error(404)
            return
        self.server.query = dict(parse_qsl(query))
        self.send_response(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(_CALLBACK_PAGE)))
        self.end_headers()
        self.wfile.write(_CALLBACK_PAGE)

    def log_message(self, format: str, *args: Any) -> None:
        """Suppress request logging, because the query contains the authorization code."""
