"""Restricts the HTTP headers and redirects of a plugin, so that it cannot obtain a client's token through them."""

from collections.abc import Iterable, Mapping

import orjson

from ..framework.messages import Response

_CSP = "Content-Security-Policy"
_SANDBOX = "sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts"
"""Gives a plugin's HTML pages their own origin, so that their scripts cannot read the token of the web UI."""


class HeaderPolicy:
    """The rules for one request. ``allowed_names`` is the mount's ``allowed_response_headers``. ``may_redirect`` is
    False if the client has a token, which Vault's clients would send to the new location."""

    def __init__(self, allowed_names: Iterable[str] = (), *, may_redirect: bool = False) -> None:
        self._allowed_names = {name.lower() for name in allowed_names}
        self._may_redirect = may_redirect

    def allowed(self, headers: Mapping[str, str]) -> dict[str, str]:
        """Return the headers that the mount allows."""
        return {name: value for name, value in headers.items() if name.lower() in self._allowed_names}

    def redirect(self, response: Response, location: str) -> None:
        """Turn a response into a 307 redirect. If it is not safe to follow, the body names the location instead."""
        response.data, response.body, response.status = None, b"", 307
        response.headers = _without(response.headers, "location")
        if self._is_safe_to_redirect(response):
            response.headers = {**response.headers, "Location": location}
        else:
            reason = "the Location header is omitted, because the client would send its token there"
            response.body = orjson.dumps({"errors": [f"the plugin redirects to {location!r}; {reason}"]})

    def restrict(self, response: Response) -> None:
        """Remove an unsafe ``Location`` header, and sandbox content that a browser might render."""
        headers = dict(response.headers)
        if 300 <= response.status < 400 and not self._is_safe_to_redirect(response):
            headers = _without(headers, "location")
        if response.body is not None or "content-type" in map(str.lower, headers):
            policies = [value for name, value in headers.items() if name.lower() == _CSP.lower()]
            headers = _without(headers, _CSP.lower())
            headers[_CSP] = ", ".join([*policies, _SANDBOX])  # browsers enforce every policy in the list
        response.headers = headers

    def _is_safe_to_redirect(self, response: Response) -> bool:
        return self._may_redirect and not response.wrap_ttl  # the client that unwraps a response may send a token


def _without(headers: Mapping[str, str], lowercase_name: str) -> dict[str, str]:
    return {name: value for name, value in headers.items() if name.lower() != lowercase_name}
