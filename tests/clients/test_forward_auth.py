"""The guide's configuration for an application without a login, unchanged, on real proxies and in a browser.

The browser reaches Caveau only through a login listener.
"""

import contextlib
import http.client
import itertools
import json
import socket
import ssl
import threading
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlencode, urlsplit

import pytest
from caveau.tests.clients.conftest import log_in
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.api import Api
from caveau.tests.support.databases import run_process
from caveau.tests.support.peers import caveau_server, free_port
from caveau.tests.support.reverse_proxies import https_proxy
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

PROXIES = ["caddy", "nginx", pytest.param("traefik", marks=pytest.mark.long)]
TITLES = {"caddy": "Caddy", "nginx": "nginx", "traefik": "Traefik"}
IDENTITY = ("user", "name", "email", "groups")
FORGED = {f"Remote{separator}{name}": "forged" for separator in "-_.~!" for name in IDENTITY}
PAGE = {"Accept": "text/html"}
PASSWORD = "a long enough password"
_numbers = itertools.count()


class Echo(BaseHTTPRequestHandler):
    """An application that shows the path and the identity headers of a request."""

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        is_upgrade = "Upgrade" in self.headers and self.headers.get("Connection", "").lower() == "upgrade"
        for name in self.headers.get("Connection", "").split(","):  # as a further proxy would
            del self.headers[name.strip()]
        identity = sorted([name.lower(), value] for name, value in self.headers.items() if name.lower()[:6] == "remote")
        identity = [pair for pair in identity if pair[1] and pair[0] != "remote-admitted"]
        received = {"echo": self.path, "identity": identity}
        body = json.dumps(received | ({"upgrade": True} if is_upgrade else {})).encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


@dataclass
class Home:
    api: Api
    ca: CertificateAuthority
    address: str  # of the login listener
    tls_address: str  # of a full listener
    upstream: str

    def add_user(self, *, in_family=True):
        """Return the name and entity ID of a new user, who replaces the members of the group."""
        name = f"user{next(_numbers)}"
        self.api.write(f"auth/userpass/users/{name}", {"password": PASSWORD})
        entity_id = self.api.write("identity/entity", {"name": name}).data["id"]
        accessor = self.api.read("sys/auth")["userpass/"]["accessor"]
        self.api.write("identity/entity-alias", {"name": name, "mount_accessor": accessor, "canonical_id": entity_id})
        if in_family:
            self.api.write("identity/group/name/family", {"member_entity_ids": [entity_id]})
        return name, entity_id


@dataclass
class Site:
    proxy: str
    address: str
    snippet: str
    probe: str = "/"

    def request(self, path, headers=PAGE, method="GET", body=None):
        """Send a path exactly as it is. Return the status, and what the application has received, or None."""
        url, context = urlsplit(self.address), ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with contextlib.closing(http.client.HTTPConnection(url.netloc)) as connection:
            plain = socket.create_connection(("127.0.0.1", url.port), timeout=60)
            connection.sock = context.wrap_socket(plain, server_hostname=url.hostname)
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            text = response.read()
        return response.status, json.loads(text) if text.startswith(b'{"echo"') else None

    def is_ready(self):
        with contextlib.suppress(OSError):  # Caddy may still be issuing its certificate.
            return self.request(self.probe)[0] != 404  # Traefik loads its routers after it has begun to listen.

    @contextlib.contextmanager
    def running(self, home):
        url = urlsplit(self.address)
        pair = home.ca.issue(url.hostname, hosts=(url.hostname,))
        with https_proxy(self.proxy, url.port, self.snippet, pair.cert, pair.key) as log:
            until(self.is_ready, problem=log.read_text)
            yield self


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    folder, login_port, tls_port = tmp_path_factory.mktemp("home"), free_port(), free_port()
    ca = CertificateAuthority(folder)
    pair = ca.issue("caveau", hosts=("caveau.home.arpa",))
    (folder / "server.hcl").write_text(
        "".join(
            f'listener "tcp" {{\n address = "127.0.0.1:{port}"\n role = "{role}"\n'
            f' tls_cert_file = "{pair.cert}"\n tls_key_file = "{pair.key}"\n}}\n'
            for port, role in ((login_port, "login"), (tls_port, "default"))
        )
    )
    with (
        caveau_server(f"-config={folder / 'server.hcl'}") as server,
        ThreadingHTTPServer(("127.0.0.1", 0), Echo) as app,
    ):
        threading.Thread(target=app.serve_forever, daemon=True).start()
        api, address = Api(server), f"https://caveau.home.arpa:{login_port}"
        api.write("sys/config/address", {"address": address})
        api.write("sys/auth/userpass", {"type": "userpass", "config": {"listing_visibility": "unauth"}})
        api.write("identity/group/name/family")
        yield Home(api, ca, address, f"https://localhost:{tls_port}", f"http://127.0.0.1:{app.server_port}")
        app.shutdown()


@pytest.fixture(scope="module", params=PROXIES)
def site(request, home, chromium, accessible):
    """An application that the owner has added with the guide, behind a proxy with the guide's configuration."""
    page, proxy = chromium, request.param
    address = f"https://{proxy}.home.arpa:{free_port()}"
    log_in(page, home.api.server)
    page.click("OIDC applications")
    page.click("Add an application")
    page.choose("It has no login")
    page.fill("Name", proxy)
    page.fill("Address", address)
    page.click("Continue")
    page.toggle("family")
    page.click("Add application")
    page.choose(TITLES[proxy])
    page.fill("Upstream", home.upstream)
    page.fill("URL of Caveau", home.api.server.address)
    page.fill("Public paths", "/public, /feed.xml")
    page.click("Save")
    until(lambda: "/public" in snippet_text(page))
    page.click("Update the configuration")
    page.wait_for_text(home.upstream)
    if proxy == "caddy":
        accessible()
    assert not page.warnings
    with Site(proxy, address, snippet_text(page)).running(home) as up:
        yield up


@pytest.fixture
def page(chromium, home):
    with chromium.accepting_any_certificate():
        chromium.delete_cookies()
        forget_session(chromium, home)
        yield chromium


def snippet_text(page):
    return page.run("return document.querySelector('.snippet pre')?.textContent ?? ''")


def forget_session(page, home):
    """Drop the token of the web UI without a logout, as the UI does when the session has expired."""
    page.open(f"{home.address}/v1/sys/seal-status")
    page.run("localStorage.clear(); sessionStorage.clear()")


def enter_password(page, name):
    page.fill("Username", name)
    page.fill("Password", PASSWORD)
    page.click("Log in")


def enter(page, site, name, path="/"):
    page.open(site.address + path)
    enter_password(page, name)
    page.wait_for_text(f'["remote-user", "{name}"]')


def cookie_header(page):
    return {"Cookie": "; ".join(f"{cookie['name']}={cookie['value']}" for cookie in page.cookies())}


def test_a_user_logs_in_and_the_application_sees_only_their_identity(page, home, site):
    name, _ = home.add_user()
    path = "/graph?help=1&q=" + "a%20" * 300
    enter(page, site, name, path)
    assert page.run("return location.href") == site.address + path
    assert page.run("return document.cookie") == ""
    cookies = cookie_header(page)
    identity = [["remote-groups", "family"], ["remote-name", name], ["remote-user", name]]
    for method, body in (("GET", None), ("POST", b"x" * 100_000)):
        assert site.request("/a", cookies | FORGED, method, body) == (200, {"echo": "/a", "identity": identity})
    hop_by_hop = {"Connection": "Remote-User, keep-alive, remote-groups"}
    assert site.request("/a", cookies | hop_by_hop) == (200, {"echo": "/a", "identity": identity})
    assert site.request("/a", cookies | {"Connection": "Upgrade", "Upgrade": "websocket"})[1]["upgrade"]
    for public in ("/public", "/feed.xml?a=1"):
        assert site.request(public, FORGED) == (200, {"echo": public, "identity": []})
    assert site.request("/.caveau/callback?code=x", cookies | PAGE) == (302, None)
    assert site.request("/.caveau/callback?code=x") == (401, None)


def test_a_stranger_never_reaches_the_application(home, site):
    for path in ("/", "/?help=1", "/?list=true", "/public/", "/public/x", "/publicx", "/feedaxml", "/PUBLIC"):
        assert site.request(path) == (302, None), path
    for headers in (
        FORGED,
        {"X-Vault-Namespace": "other", "X-Vault-Token": "root", "X-Vault-Index": "1", "X-Vault-Wrap-TTL": "1m"},
        {"X-Forwarded-Uri": "/public", "X-Forwarded-Host": "other.home.arpa", "X-Forwarded-Method": "OPTIONS"},
    ):
        assert site.request("/", headers) == (401, None), headers
    preflight = {"Origin": "https://other.home.arpa", "Access-Control-Request-Method": "GET"}
    home.api.write("sys/config/cors", {"allowed_origins": preflight["Origin"]})
    assert site.request("/", preflight, "OPTIONS") == (401, None)
    home.api.require("DELETE", "sys/config/cors")
    assert site.request("/", PAGE, "POST", b"a=1") == (401, None)
    for path in ("/public/..;/x", "/public/..%2fx", "/public/../x", "/x/../public", "/x/..%2fpublic", "/public;/x"):
        assert site.request(path)[1] in (None, {"echo": "/public", "identity": []}), path
    assert site.request("/.caveau/check")[1] is None


@pytest.mark.long
def test_an_administrator_ends_access_at_the_next_request(page, home, site):
    for path, data, status in (
        ("identity/group/name/family", {"member_entity_ids": []}, 403),
        ("identity/entity/id/{}/reset-password", {}, 302),
        ("identity/entity/id/{}/offboard", {}, 302),
    ):
        name, entity_id = home.add_user()
        page.delete_cookies()
        forget_session(page, home)
        enter(page, site, name)
        headers = cookie_header(page) | PAGE
        assert site.request("/", headers)[0] == 200
        home.api.write(path.format(entity_id), data)
        assert site.request("/", headers) == (status, None), path


@pytest.mark.parametrize(
    "site", ["caddy", *(pytest.param(proxy, marks=pytest.mark.long) for proxy in ("nginx", "traefik"))], indirect=True
)
def test_a_logout_or_another_users_login_ends_access_without_the_first_session(page, home, site):
    (name, _), (stranger, _) = home.add_user(), home.add_user(in_family=False)

    def enter_and_lose_the_session():
        forget_session(page, home)
        enter(page, site, name)
        headers = cookie_header(page) | PAGE
        forget_session(page, home)
        assert site.request("/", headers)[0] == 200
        return headers

    headers = enter_and_lose_the_session()
    page.open(f"{site.address}/.caveau/logout")
    page.click("Log out")
    page.wait_for_text("You are logged out.")
    assert site.request("/", headers) == (302, None)

    headers = enter_and_lose_the_session()
    page.open(f"{home.address}/ui/")
    enter_password(page, name)
    page.wait_for_text(site.proxy)  # the tile
    assert site.request("/", headers)[0] == 200
    page.click("Log out")
    page.wait_for_text("Username")
    assert site.request("/", headers) == (302, None)

    headers = enter_and_lose_the_session()
    page.open(f"{home.address}/ui/")
    enter_password(page, stranger)
    until(lambda: page.run("return localStorage.getItem('caveau-token')"))
    assert site.request("/", headers) == (302, None)
    page.open(site.address)
    page.wait_for_text("403 Forbidden" if site.proxy == "nginx" else "Your account may not use this application.")


@pytest.mark.parametrize("site", ["caddy"], indirect=True)
def test_a_user_revokes_the_login_among_their_sessions(page, home, site):
    name, entity_id = home.add_user()
    home.api.policy("sessions", {"identity/self/sessions*": ["read", "update"]})
    home.api.write(f"identity/entity/id/{entity_id}", {"policies": "sessions"})
    enter(page, site, name)
    headers = cookie_header(page) | PAGE
    page.open(f"{home.address}/ui/#/account")
    page.wait_for_text(f"at {urlsplit(site.address).netloc}")
    page.click("Revoke session")
    until(lambda: site.request("/", headers) == (302, None))


@pytest.mark.parametrize("site", ["caddy"], indirect=True)
def test_a_user_without_a_second_factor_is_told_what_the_application_needs(page, home, site):
    name, _ = home.add_user()
    home.api.write("identity/oidc/client/caddy", {"require_mfa": True})
    try:
        page.open(site.address)
        enter_password(page, name)
        page.wait_for_text("This application requires two-factor authentication or a passkey.")
        assert page.run("return document.querySelector('a.button').href") == f"{home.address}/ui/#/account"
        page.click("Log in again")
        page.wait_for_text("Username")
    finally:
        home.api.write("identity/oidc/client/caddy", {"require_mfa": False})


def test_the_snippet_follows_a_change_of_the_address(chromium, home):
    home.api.write("identity/oidc/client/moving", {"protected_address": "https://old.home.arpa"})
    log_in(chromium, home.api.server)
    chromium.open(f"{home.api.server.address}/ui/#/applications/moving")
    chromium.wait_for_text("old.home.arpa {")
    chromium.click("Change address")
    chromium.fill("Address", "https://new.home.arpa/app")
    chromium.click("Save")
    chromium.wait_for_text("a host name of its own")
    chromium.fill("Address", "https://new.home.arpa")
    chromium.click("Save")
    chromium.wait_for_text("new.home.arpa {")


def protected_site(home, proxy, name, **parameters):
    address = f"https://{name}.home.arpa:{free_port()}"
    home.api.write(f"identity/oidc/client/{name}", {"protected_address": address, "assignments": "allow_all"})
    return Site(proxy, address, home.api.read(f"identity/oidc/client/{name}/proxy?{urlencode(parameters)}")[proxy])


@pytest.mark.parametrize("proxy", PROXIES)
def test_the_proxy_admits_nobody_without_a_trusted_server(home, proxy):
    for fault, server_address in (("stopped", f"http://127.0.0.1:{free_port()}"), ("untrusted", home.tls_address)):
        site = protected_site(home, proxy, f"{proxy}-{fault}", upstream=home.upstream, server_address=server_address)
        with site.running(home):
            assert site.request("/") in ((500, None), (502, None))


@pytest.mark.parametrize(
    ("proxy", "addition"),
    [
        ("caddy", "handle /extra {\n reverse_proxy UPSTREAM\n}\n}\n"),
        ("nginx", "location /extra { proxy_pass UPSTREAM; }"),
    ],
    ids=["caddy", "nginx"],
)
def test_a_block_that_the_owner_adds_is_protected_too(home, proxy, addition):
    site = protected_site(home, proxy, f"{proxy}-extra", server_address=home.api.server.address)
    start = site.snippet.removesuffix("}\n") if proxy == "caddy" else site.snippet
    site.snippet = start + addition.replace("UPSTREAM", home.upstream)
    with site.running(home):
        assert site.request("/extra") == (302, None)


@pytest.mark.long
@pytest.mark.parametrize("proxy", TITLES)
def test_prometheus_is_protected_with_checks_over_tls(page, home, proxy, tmp_path):
    port, (name, _) = free_port(), home.add_user()
    settings = {"server_address": home.tls_address, "ca_file": home.ca.pem, "public_paths": "/-/healthy"}
    site = protected_site(home, proxy, f"{proxy}-prometheus", upstream=f"127.0.0.1:{port}", **settings)
    (tmp_path / "prometheus.yml").write_text("{}")
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address=127.0.0.1:{port}"]
    with run_process([find("prometheus"), *flags], tmp_path, port), site.running(home):
        until(lambda: site.request("/-/healthy", {})[0] == 200)
        query = "/api/v1/query?query=6*7"
        assert site.request(query, {})[0] == 401
        page.open(site.address + query)
        enter_password(page, name)
        page.wait_for_text('"42"')
        post = "return (await fetch('/api/v1/query', {method: 'POST', body: new URLSearchParams('query=1')})).status"
        assert page.run(post) == 200
        home.api.write(f"identity/entity/name/{name}", {"disabled": True})
        assert page.run(post) == 401
