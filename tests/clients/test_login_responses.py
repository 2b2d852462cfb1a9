"""How the web UI, as the authorization endpoint of the OIDC provider, returns its responses to an application."""

import queue
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

import hvac
import pytest
from caveau.tests.clients.conftest import log_out
from caveau.tests.support.peers import caveau_server

pytestmark = pytest.mark.slow


@pytest.fixture
def application():
    """Yield the address of an application, and a queue of the forms that it receives."""
    forms = queue.Queue()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(b"<p>The application</p>")

        def do_POST(self):
            forms.put(dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode())))
            self.do_GET()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", forms
        server.shutdown()


def test_requests_and_responses_in_every_form(chromium, application):
    address, forms = application
    callback = f"{address}/callback?from=a%20b"
    request = {"client_id": "app", "redirect_uri": callback, "response_type": "code", "scope": "openid", "state": "a b"}
    with caveau_server() as server:
        client = hvac.Client(url=server.address, token=server.token)
        client.sys.enable_auth_method("userpass", config={"listing_visibility": "unauth"})
        client.write("auth/userpass/users/ada", password="pass word")
        client.write("identity/oidc/client/app", client_id="app", redirect_uris=[callback], assignments="allow_all")
        client.write("sys/config/cors", allowed_origins="https://tool.example")  # must not get in the way
        client.adapter.close()
        issuer = f"{server.address}/v1/identity/oidc/provider/default"
        endpoint = f"{server.address}/ui/vault/identity/oidc/provider/default/authorize"

        def arrival():
            chromium.wait_for_text("The application")
            return urlsplit(chromium.run("return location.href"))

        def visit(extra="", **overrides):
            chromium.open(f"{endpoint}?{urlencode(request | overrides)}{extra}")

        def assert_success(response):
            assert (response.keys(), response["state"], response["iss"]) == ({"code", "state", "iss"}, "a b", issuer)

        log_out(chromium, server)
        chromium.open(address)
        chromium.run(
            """const form = Object.assign(document.createElement("form"), { method: "post", action: arguments[0] });
            for (const [name, value] of Object.entries(arguments[1]))
              form.append(Object.assign(document.createElement("input"), { name, value }));
            document.body.appendChild(form).submit();""",
            endpoint,
            request | {"login_hint": "ada"},
        )
        chromium.fill("Password", "pass word")
        chromium.click("Log in")
        own_query, _, query = arrival().query.partition("&")
        assert own_query == "from=a%20b"
        assert_success(dict(parse_qsl(query)))
        # The application's page can read the provider's responses, but no other part of the API.
        fetch = "return fetch(arguments[0], { headers: { Authorization: 'Bearer x' } }).then((r) => r.status, () => 0)"
        assert [chromium.run(fetch, url) for url in (f"{issuer}/userinfo", issuer)] == [401, 0]

        visit(response_mode="fragment")
        assert arrival().query == "from=a%20b"
        assert_success(dict(parse_qsl(arrival().fragment)))

        visit(response_mode="form_post")
        assert (arrival().query, arrival().fragment) == ("from=a%20b", "")
        assert_success(forms.get_nowait())

        visit(response_mode="form_post", scope="email")
        arrival()
        assert forms.get_nowait()["error_description"] == "scope parameter must contain the 'openid' value"

        state = '"><b>&code=x#%41+é'
        visit(response_mode="form_post", state=state)
        arrival()
        assert forms.get_nowait()["state"] == state
        visit(response_mode="fragment", state=state)
        assert dict(parse_qsl(arrival().fragment))["state"] == state

        for mode in ("fragment", "form_post"):
            visit(response_mode=mode, redirect_uri=f"{address}/other", prompt="none")
            chromium.wait_for_text("redirect_uri is not allowed")
        visit(f"&redirect_uri={address}/other", response_mode="form_post", prompt="none")
        chromium.wait_for_text("redirect_uri")
        assert forms.empty()

        visit("&scope=openid+email", response_mode="undefined")
        assert "code" in dict(parse_qsl(arrival().query))
        visit(response_mode="web_message")
        chromium.wait_for_text("response_mode must be one of")
        visit("&state=other")
        chromium.wait_for_text("state")
        assert chromium.run("return location.href").startswith(endpoint)
        log_out(chromium, server)
