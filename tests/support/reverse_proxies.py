"""Real reverse proxies for tests, each a process on loopback: oauth2-proxy, Caddy, nginx and Traefik.

The caller chooses the port with `free_port`, because the proxy's URL is usually needed before the proxy starts, for
example as a redirect URI. A test is skipped if the binary is not installed.
"""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

from caveau.tests.support.databases import run_process
from caveau.tests.support.tools import find, require

_NGINX_BUFFERS = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


@contextlib.contextmanager
def _run_proxy(argv: list[str], config: str, port: int) -> Iterator[Path]:
    """Run a proxy with ``config`` in the file ``config`` of its working directory, and yield the path of its log."""
    require(argv[0])
    with tempfile.TemporaryDirectory(prefix=f"caveau-{argv[0]}-") as name:
        home = Path(name)
        (home / "config").write_text(config)
        with run_process(argv, home, port):
            yield home / "log"


def oauth2_proxy(port: int, config: str, *flags: str) -> contextlib.AbstractContextManager[Path]:
    """Run oauth2-proxy on ``127.0.0.1:port``, and yield the path of its log.

    ``config`` is the text of its configuration file. ``flags`` override that file.
    """
    return _run_proxy(["oauth2-proxy", "--config=config", f"--http-address=127.0.0.1:{port}", *flags], config, port)


def oauth2_proxy_config(port: int, issuer: str, client_id: str, client_secret: str, upstream: str) -> str:
    """Return an oauth2-proxy configuration that admits every user of an OIDC provider to ``upstream``.

    Register ``http://127.0.0.1:PORT/oauth2/callback`` at the provider as the redirect URI.
    """
    return f"""
        provider = "oidc"
        oidc_issuer_url = "{issuer}"
        client_id = "{client_id}"
        client_secret = "{client_secret}"
        redirect_url = "http://127.0.0.1:{port}/oauth2/callback"
        code_challenge_method = "S256"
        upstreams = ["{upstream}"]
        email_domains = ["*"]
        skip_provider_button = true
        cookie_secret = "0123456789abcdef0123456789abcdef"
        cookie_secure = false
    """


def caddy(port: int, directives: str) -> contextlib.AbstractContextManager[Path]:
    """Run Caddy with one site, ``http://127.0.0.1:port``, that has these Caddyfile directives. Yield its log's path."""
    config = f"{{\n  admin off\n}}\nhttp://127.0.0.1:{port} {{\n  bind 127.0.0.1\n{directives}\n}}\n"
    return _run_proxy(["caddy", "run", "--adapter=caddyfile", "--config=config"], config, port)


@contextlib.contextmanager
def https_proxy(name: str, port: int, snippet: str, cert: object, key: object) -> Iterator[Path]:
    """Run Caddy, nginx or Traefik with HTTPS on ``127.0.0.1:port``, and yield the path of its log.

    ``snippet`` is a site of a Caddyfile, the inside of a server block, or a dynamic configuration. Caddy issues its own
    certificate.
    """
    with tempfile.TemporaryDirectory(prefix=f"caveau-{name}-") as directory:
        home = Path(directory)
        if name == "caddy":
            options = ("admin off", "local_certs", "skip_install_trust", "auto_https disable_redirects")
            config = "\n".join(["{", *options, "default_bind 127.0.0.1", "}", snippet])
            flags = ["run", "--adapter=caddyfile", "--config=config"]
        elif name == "nginx":
            folders = "".join(f"{kind}_temp_path {home}/{kind};" for kind in _NGINX_BUFFERS)
            server = f"listen 127.0.0.1:{port} ssl; ssl_certificate {cert}; ssl_certificate_key {key};\n{snippet}"
            config = f"daemon off; master_process off; pid {home}/pid; error_log stderr; events {{}}\n"
            config += f"http {{ access_log off; {folders} server {{ {server} }} }}"
            flags = ["-e", "stderr", "-p", directory, "-c", f"{home}/config"]
        else:
            (home / "dynamic").mkdir()
            (home / "dynamic/app.yml").write_text(snippet)
            config = f"tls: {{certificates: [{{certFile: {cert}, keyFile: {key}}}]}}"
            (home / "dynamic/tls.yml").write_text(config)
            flags = [f"--entrypoints.https.address=127.0.0.1:{port}", "--providers.file.directory=dynamic"]
            flags += ["--global.checknewversion=false"]
        (home / "config").write_text(config)
        with run_process([find(name), *flags], home, port):
            yield home / "log"
