"""The HTML pages that users see when an OIDC provider redirects their browser to this server."""

import html

from ...framework import Response
from .states import State

_PAGE_TEMPLATE = """<!DOCTYPE html>
<html lang="en">
<head><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>{title}</title></head>
<body style="font: 16px/1.5 system-ui, sans-serif; max-width: 32rem; margin: 12vh auto; padding: 0 1rem">
<h1 style="font-size: 1.25rem">{title}</h1>
{body}
</body>
</html>
"""
_CLOSE_WINDOW_HTML = "<p>You can close this window.</p>"
_SECURITY_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; style-src 'unsafe-inline'; form-action 'self';"
    " frame-ancestors 'none'",
    "Referrer-Policy": "no-referrer",
}


def success_page() -> Response:
    return _render_page("You are logged in", _CLOSE_WINDOW_HTML)


def redirect(location: str) -> Response:
    """Redirect the browser to a page on this server."""
    return Response(body=b"", content_type="text/html", headers={"Location": location}, status=303)


def failure_page(reason: str) -> Response:
    return _render_page("You are not logged in", f"<p>{html.escape(reason)}</p>{_CLOSE_WINDOW_HTML}", status=400)


def confirmation_page(state: State, sealed_state: str, secret: str) -> Response:
    """Return a page that asks the user to confirm that they started the login.

    The form submits ``sealed_state``, the encrypted ``state``, and ``secret``, which proves the confirmation.
    """
    fields = "".join(
        f'<input type="hidden" name="{name}" value="{html.escape(value)}">'
        for name, value in (("state", sealed_state), ("confirmation", secret))
    )
    return _render_page(
        "Did you begin this login?",
        f"<p>Somebody at <b>{html.escape(state.address)}</b> wants to log in as you, with the role"
        f" <b>{html.escape(state.role)}</b>. Confirm only if that was you.</p>"
        f'<form method="get">{fields}<button>Log in</button>'
        ' <button name="error" value="access_denied">That was not me</button></form>',
    )


def _render_page(title: str, body: str, status: int = 200) -> Response:
    """Return an HTML page as a response with security headers. ``title`` is escaped here, but ``body`` must already be
    safe HTML.
    """
    text = _PAGE_TEMPLATE.format(title=html.escape(title), body=body)
    return Response(
        body=text.encode(), content_type="text/html; charset=utf-8", headers=_SECURITY_HEADERS, status=status
    )
