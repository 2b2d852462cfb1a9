"""On a real proxy in unfavourable surroundings, the configuration admits no stranger and passes no forged header.

``.ci/release`` also runs this with newer versions of Caddy.
"""

import contextlib
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest
import requests
from caveau.tests.support.peers import free_port
from caveau.tests.support.reverse_proxies import caddy
from caveau.tests.support.waiting import until

from .test_forward_auth import FORGED, PAGE, PASSWORD, PROXIES, Site, protected_site
from .test_forward_auth import home as home

pytestmark = pytest.mark.slow

CLAIMS = FORGED | {"Remote-Admitted": "yes", "X-Forwarded-Uri": "/api/a", "X-Forwarded-Host": "other.home.arpa"}
ODD_PATHS = (
    "/api", "/apix", "/API/a", "/api/../a", "/api/..;/a", "/api/%2e%2e/a", "/api/.%2e/a", "/api/..%2fa", "/api/..%5ca",
    "/api/..\\a", "/api//a", "/api/./a", "/api/%252e%252e/a", "/api/%c0%ae%c0%ae/a", "/api;/a", "//api/a",
    "/a/../api/a", "/a?/api/", "/health/../a", "/a/../health",
)  # fmt: skip
LENIENT_NGINX = """
underscores_in_headers on;
proxy_intercept_errors on; error_page 403 404 500 502 503 =200 /maintenance;
if ($http_user_agent = Mobile) { rewrite ^/(.*)$ /m/$1 last; }
location /m/ { proxy_pass UPSTREAM; }
location = /maintenance { auth_request off; return 200 "maintenance"; }
"""


def protect(home, proxy, name, **parameters):
    parameters = {"upstream": home.upstream, "server_address": home.api.server.address} | parameters
    site = protected_site(home, proxy, name := f"{proxy}-{name}", **parameters)
    home.api.write(f"identity/oidc/client/{name}", {"public_paths": "/api/*,/health"})
    site.snippet = home.api.read(f"identity/oidc/client/{name}/proxy?{urlencode(parameters)}")[proxy]
    site.snippet += LENIENT_NGINX.replace("UPSTREAM", home.upstream) * (proxy == "nginx")
    return site


def log_in(home, name, application, address):
    """Return the headers of a browser whose user has logged in to an application."""
    token = home.api.write(f"auth/userpass/login/{name}", {"password": PASSWORD}).body["auth"]["client_token"]

    def visit(uri, cookie=""):
        headers = PAGE | {"X-Forwarded-Method": "GET", "X-Forwarded-Uri": uri, "Cookie": cookie}
        url = f"{home.api.server.address}/gate/{application}/@?host={urlsplit(address).hostname}"
        response = requests.get(url, headers=headers, allow_redirects=False, timeout=60)
        return response.headers["Location"], response.headers["Set-Cookie"].partition(";")[0]

    page, verifier = visit("/")
    code = home.api.write("identity/oidc/provider/default/authorize", dict(parse_qsl(urlsplit(page).query)), token)
    return {"Cookie": visit(f"/.caveau/callback?code={code.body['code']}", verifier)[1]}


@contextlib.contextmanager
def front_proxy(home):
    """Run a Caddy in front of the server, which returns an empty 200 for any other host. Yield its URL."""
    port = free_port()
    with caddy(port, f"reverse_proxy {home.api.server.address}"):
        yield f"http://127.0.0.1:{port}"


@pytest.mark.parametrize("is_remote", [False, True], ids=["direct", "behind-second-proxy"])
@pytest.mark.parametrize("proxy", PROXIES)
def test_only_a_user_and_a_public_path_reach_the_application(home, proxy, is_remote):
    name, entity_id = home.add_user(in_family=False)
    groups = [f"{name}-{number:03}-{'g' * 80}" for number in range(100 * (not is_remote))]
    for group in groups:  # Together, they exceed nginx's usual buffer.
        home.api.write("identity/group", {"name": group, "member_entity_ids": entity_id})
    with front_proxy(home) if is_remote else contextlib.nullcontext(home.api.server.address) as address:
        site = protect(home, proxy, f"table-{is_remote:d}", server_address=address)
        with site.running(home):
            assert site.request("/", PAGE | CLAIMS) == site.request("/", PAGE | {"User-Agent": "Mobile"}) == (302, None)
            for path in ("/health", "/api/v3/series?key=1"):
                assert site.request(path, CLAIMS) == (200, {"echo": path, "identity": []})
            for path in ODD_PATHS:  # A proxy may resolve a path first, and then sends the application the same one.
                received = site.request(path, CLAIMS)[1]
                assert received in (None, *({"echo": each, "identity": []} for each in ("/api/a", "/health"))), path
            identity = [["remote-groups", ",".join(groups)]] * bool(groups) + [
                ["remote-name", name],
                ["remote-user", name],
            ]
            user = log_in(home, name, f"{proxy}-table-{is_remote:d}", site.address)
            assert site.request("/a", user | CLAIMS) == (200, {"echo": "/a", "identity": identity})
            home.api.write(f"identity/oidc/client/{proxy}-table-{is_remote:d}", {"assignments": []})
            assert site.request("/a", user)[1] is None


@pytest.mark.parametrize("fault", ["stopped", "wrong-upstream"])
@pytest.mark.parametrize("proxy", PROXIES)
def test_nobody_is_admitted_without_proof_from_the_server(home, proxy, fault):
    address = home.upstream if fault == "wrong-upstream" else f"http://127.0.0.1:{free_port()}"
    site = protect(home, proxy, fault, server_address=address)
    site.probe = "/health"
    with site.running(home):
        for path in ("/", "/api/a"):
            assert site.request(path, PAGE | CLAIMS)[1] is None
        assert site.request("/health", CLAIMS) == (200, {"echo": "/health", "identity": []})


def test_a_prefix_that_caddy_strips_makes_no_path_public(home):
    site = protect(home, "caddy", "stripped")
    head, _, directives = site.snippet.removesuffix("}\n").partition("\n")
    site.snippet = f"{head}\nhandle_path /tools/* {{\n{directives}}}\n}}\n"
    with site.running(home):
        assert site.request("/tools/api/a") == site.request("/tools/health") == (302, None)


@pytest.mark.parametrize("proxy", PROXIES)
def test_one_snippet_protects_the_hosts_under_a_wildcard(home, proxy):
    port, (name, _) = free_port(), home.add_user()
    hosts = [f"{label}.{proxy}.arpa" for label in ("films", "music", "admin")]
    for client, host in ((proxy + "-all", f"*.{proxy}.arpa"), (proxy + "-admin", hosts[2])):
        settings = {"protected_address": f"https://{host}:{port}", "assignments": "allow_all"}
        home.api.write(f"identity/oidc/client/{client}", settings)
    snippet = home.api.read(f"identity/oidc/client/{proxy}-all/proxy?server_address={home.api.server.address}")[proxy]
    snippet += {
        "caddy": "".join(
            f"{host}:{port} {{\nimport caveau-caddy-all\nreverse_proxy {home.upstream}\n}}\n" for host in hosts
        ),
        "nginx": f"set $caveau_upstream {home.upstream};",
        "traefik": "  routers:\n"
        "    all: {rule: 'PathPrefix(`/`)', middlewares: [traefik-all-login@file], service: app, tls: {}}\n"
        f"  services: {{app: {{loadBalancer: {{servers: [url: '{home.upstream}']}}}}}}\n",
    }[proxy]
    films, music, admin = (Site(proxy, f"https://{host}:{port}", snippet) for host in hosts)
    with films.running(home):
        for site in (music, admin):  # Caddy may still be issuing their certificates.
            until(site.is_ready)
        user = log_in(home, name, f"{proxy}-all", films.address) | PAGE | CLAIMS
        assert ["remote-user", name] in films.request("/a?b", user)[1]["identity"]
        assert "forged" not in str(films.request("/a", user))
        assert (music.request("/", user), admin.request("/", user)) == ((302, None), (403, None))
