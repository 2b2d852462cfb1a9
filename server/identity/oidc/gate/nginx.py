"""The inside of nginx's server block for a protected application. For a wildcard, each block sets its own upstream."""

from textwrap import indent
from typing import Final

from .site import IDENTITY_HEADERS, PROOF_HEADER, Site

_SYSTEM_CA_FILE: Final = "/etc/ssl/certs/ca-certificates.crt"
# The visitor's Connection header could name the identity headers, which a further proxy would then remove.
_FORWARDING: Final = """\
proxy_http_version 1.1;
proxy_set_header Host $http_host;
proxy_set_header Upgrade $http_upgrade;
proxy_set_header Connection $caveau_connection;
proxy_set_header X-Forwarded-For $remote_addr;
proxy_set_header X-Forwarded-Proto $scheme;
"""


def render(site: Site) -> str:
    variables = {header: header.lower().replace("-", "_") for header in (*IDENTITY_HEADERS, PROOF_HEADER)}
    identity = "".join(f"auth_request_set $caveau_{name} $upstream_http_{name};\n" for name in variables.values())
    for header in IDENTITY_HEADERS:
        identity += f"proxy_set_header {header} $caveau_{variables[header]};\n"
        # nginx cannot name a header with other punctuation, but drops those unless ignore_invalid_headers is off.
        identity += f'proxy_set_header {header.replace("-", "_")} "";\n'
    # With a path in proxy_pass, the application gets the path that nginx has matched, and not another spelling of it.
    # The variables are empty without a check, so these locations remove the identity headers.
    public = "".join(
        f"location = {path} {{\n    auth_request off;\n    proxy_pass {site.upstream}{path};\n}}\n"
        for path in site.public_paths
    )
    usage = "# Include this in each server block that it protects, after: set $caveau_upstream http://127.0.0.1:8080;\n"
    # The check and the headers are outside the locations, so that they also apply to any that the owner adds. With a
    # whole URL in the request line, the check would get that host, and the application the one in the Host header.
    # auth_request accepts any 2xx, but the named location exists only for Caveau's proof.
    return f"""\
{usage if site.is_wildcard else ""}# Keep this before any rewrite, which would otherwise send the check elsewhere.
if ($uri = /.caveau/check) {{
    break;
}}
auth_request /.caveau/check;
auth_request_set $caveau_location $upstream_http_location;
auth_request_set $caveau_cookie $upstream_http_set_cookie;
error_page 401 = @caveau_login;
if ($request !~ "^\\S+ /") {{
    return 400;
}}
set $caveau_connection close;
if ($http_upgrade) {{
    set $caveau_connection upgrade;
}}
{identity}{_FORWARDING}location / {{
    try_files /.caveau/none @caveau_admitted_$caveau_{variables[PROOF_HEADER]};
}}
location @caveau_admitted_yes {{
    auth_request off;
    proxy_pass {"$caveau_upstream" if site.is_wildcard else site.upstream};
}}
{public}location = /.caveau/check {{
{indent(_check(site), "    ")}}}
location @caveau_login {{
    add_header Set-Cookie $caveau_cookie;
    add_header Cache-Control no-store;
    if ($caveau_location) {{
        return 302 $caveau_location;
    }}
    return 401;
}}
"""


def _check(site: Site) -> str:
    """The check must not inherit the owner's error pages or cache, which could turn a denial into a 2xx."""
    tls = f"""\
proxy_ssl_server_name on;
proxy_ssl_verify on;
proxy_ssl_verify_depth 3;
proxy_ssl_trusted_certificate {site.ca_file or _SYSTEM_CA_FILE};
"""
    # The buffers must hold the names of all the user's groups, and nginx requires their sizes to agree.
    return f"""\
internal;
error_page 599 /.caveau/none;
proxy_intercept_errors off;
proxy_cache off;
client_max_body_size 0;
proxy_method GET;
proxy_pass_request_body off;
proxy_buffer_size 64k; proxy_buffers 4 64k; proxy_busy_buffers_size 64k; proxy_temp_file_write_size 64k;
proxy_set_header Content-Length "";
proxy_set_header X-Forwarded-For $remote_addr;
proxy_set_header X-Forwarded-Method $request_method;
proxy_set_header X-Forwarded-Uri $request_uri;
proxy_set_header X-Caveau-Redirect-Status 401;
{tls if site.server.startswith("https://") else ""}rewrite ^ {site.gate}?host=$host? break;
proxy_pass {site.server};
"""
