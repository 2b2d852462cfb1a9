"""The browser ID, which lets a logout find the browser's logins to protected applications.

These logins outlive the web UI's session, so that session cannot identify them. The ID is in a cookie on the server's
own host, and permits nothing but revoking them. Another user's login revokes them too, so a browser has logins of only
one user. The cookie names that user, which makes an index unnecessary.
"""

import hashlib
import re
from typing import Final, NamedTuple

from ....common.formats.cookies import HostCookie
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...mounts.layout import Namespace
from .refresh_grants import RefreshGrants

BROWSER_COOKIE: Final = HostCookie("__Host-caveau-browser", 400 * 86400, "Strict")  # the longest that browsers allow
_COOKIE_PATTERN: Final = re.compile(r"([\w-]{1,64})\.([\w-]{1,128})\.([0-9a-f]{64})", re.ASCII)
CODE_PREFIX_PATTERN: Final = re.compile(r"[0-9a-f]{16}_")
_CODES_PER_PAGE: Final = 16


class Browser(NamedTuple):
    namespace_id: str
    entity_id: str
    id: str

    def belongs_to(self, req: CoreRequest, entity_id: str) -> bool:
        return (self.namespace_id, self.entity_id) == (req.namespace.id, entity_id)


def browser_of(req: CoreRequest) -> Browser | None:
    match = _COOKIE_PATTERN.fullmatch(BROWSER_COOKIE.read(req.logical_request.headers.get("Cookie", "")))
    return match and Browser(*match.groups())


def code_prefix(browser_id: str) -> str:
    """Return how the browser's authorization codes and their storage names begin, so that a logout finds them."""
    return f"{hashlib.sha256(browser_id.encode()).hexdigest()[:16]}_"


async def log_out_browser(req: CoreRequest) -> None:
    """Revoke the browser's logins to protected applications, and its codes for more of them, in any namespace."""
    if (browser := browser_of(req)) is None:
        return
    view, prefix, start = root_view(req), Namespace(browser.namespace_id).prefix, code_prefix(browser.id)
    await RefreshGrants(prefix).revoke(view, browser.entity_id, lambda grant: grant.browser_id == browser.id)
    folder = f"{prefix}identity/oidc/code/"
    while names := [name for name in await view.list(folder, start, _CODES_PER_PAGE) if name.startswith(start)]:
        for name in names:
            view.delete(folder + name)


async def log_out_other_user(req: CoreRequest, entity_id: str) -> None:
    """Log the browser out of protected applications, unless it is logged in to them as this entity."""
    if (browser := browser_of(req)) and not browser.belongs_to(req, entity_id):
        await log_out_browser(req)


async def claim_browser(req: CoreRequest) -> Browser:
    """Return the ID of the caller's browser, or a new one if it has none for this user."""
    caller = req.caller
    if (browser := browser_of(req)) and browser.belongs_to(req, caller.entity_id):
        return browser
    await log_out_browser(req)
    # Several tabs can get here concurrently. With random IDs, the cookie would keep only one, and a logout would miss
    # the logins of the others.
    return Browser(req.namespace.id, caller.entity_id, hashlib.sha256(f"browser:{caller.key}".encode()).hexdigest())
