"""Operations of browsers that visit a protected application. The model sends what its reverse proxy would."""

from dataclasses import dataclass, field
from urllib.parse import parse_qsl, urlencode, urlsplit

from caveau.tests.access_model import applications
from caveau.tests.access_model.client import DAY

_HOST = "protected.example"
_LOGIN_TTL_SECONDS = 30 * DAY
_SHARED_BY = ("editor", "short", "reader")  # The others have a browser of their own.


@dataclass(eq=False)
class _Browser:
    application_cookies: dict = field(default_factory=dict)
    server_cookies: dict = field(default_factory=dict)


class _Gate:
    def __init__(self, world):
        self.world, self.browsers, self.renames = world, {}, 0
        settings = {"protected_address": f"https://{_HOST}", "assignments": ["allow_all"], "key": "quick"}
        world.client.root("update", "identity/oidc/client/protected", **settings)

    def browser_of(self, token):
        name = token.account.actor
        return self.browsers.setdefault("shared" if name in _SHARED_BY else name, _Browser())

    def visit(self, cookies, uri="/"):
        headers = {"x_forwarded_host": _HOST, "x_forwarded_method": "GET", "x_forwarded_uri": uri}
        path = f"/gate/{self.world.client.namespace}protected"
        return self.world.client.browse(cookies, "GET", path, sec_fetch_mode="navigate", **headers)

    def post(self, browser, token, path, body):
        client = self.world.client
        return client.browse(browser.server_cookies, "POST", f"/v1/{client.namespace}{path}", body, token)

    def end_logins(self, browser, except_entity=None):
        for credential in self.world.ledger.all:
            if credential.origin.browser is browser and credential.entity != except_entity:
                self.world.ledger.finish(credential)


def _begin(step):
    gate, token = step.world.use(_Gate), step.member()
    if not token.direct:
        return None
    browser, cookies = gate.browser_of(token), {}
    query = dict(parse_qsl(urlsplit(gate.visit(cookies).headers["location"]).query))
    response = gate.post(browser, token.secret, f"{applications.PROVIDER}/authorize", query)
    if "code" not in response.json:
        return None
    gate.end_logins(browser, except_entity=token.entity)  # A browser has the logins of only one user.

    def use():
        received = dict(cookies)
        gate.visit(received, f"/.caveau/callback?{urlencode(response.json)}")
        return {name: value for name, value in received.items() if name not in cookies}

    return applications.record_code(step, "code for a protected application", token, use, browser=browser)


def _finish(step, code):
    world, gate, browser = step.world, step.world.use(_Gate), code.origin.browser
    if not (cookies := applications.use_code(step, code)):
        return
    for old in world.ledger.live("cookie").values():  # The new cookie replaces the browser's previous one.
        if old.origin.browser is browser:
            world.ledger.finish(old)
    browser.application_cookies |= cookies

    def use():
        return gate.visit(dict(cookies)).status == 200

    applications.record_login(world, "cookie", code.parent, use, _LOGIN_TTL_SECONDS, browser=browser).secret = cookies


def begin_protected_login(step):
    _begin(step)


def finish_protected_login(step):
    _finish(step, step.choose("code", step.world.ledger.live("code for a protected application")))


def open_protected_application(step):
    if code := _begin(step):
        _finish(step, code)


def _log_out(step, gate, browser):
    if gate.post(browser, "", "identity/oidc/browser/logout", {}).status < 400:
        gate.end_logins(browser)


def log_out_browser(step):
    """Log out in the web UI, after its session has expired or in another tab."""
    gate = step.world.use(_Gate)
    _log_out(step, gate, step.choose("browser", gate.browsers))


def log_out_at_protected_application(step):
    gate = step.world.use(_Gate)
    browser = step.choose("browser", gate.browsers)
    gate.visit(dict(browser.application_cookies), "/.caveau/logout")
    _log_out(step, gate, browser)  # on the page to which that redirects
    for login in step.world.ledger.live("cookie").values():
        if login.secret.items() <= browser.application_cookies.items():
            step.world.ledger.finish(login)


def rename_server(step):
    """Browsers do not send the cookies of the server's old host to the new one, so no logout could end their logins."""
    gate = step.world.use(_Gate)
    gate.renames += 1
    step.world.client.root("update", applications.PROVIDER, issuer=f"https://name{gate.renames}.example")
    for browser in gate.browsers.values():
        browser.server_cookies.clear()
        gate.end_logins(browser)
