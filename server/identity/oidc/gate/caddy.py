"""The Caddyfile for a protected application: a site, or for a wildcard a snippet that the owner's sites import."""

from .site import IDENTITY_HEADERS, PROOF_HEADER, Site


def render(site: Site) -> str:
    body = "".join(f"\t{line}\n" for line in _directives(site))
    if site.is_wildcard:
        return f"# In each site that it protects, add: import caveau-{site.name}\n(caveau-{site.name}) {{\n{body}}}\n"
    return f"{site.address.removeprefix('https://')} {{\n{body}\treverse_proxy {site.upstream}\n}}\n"


def _directives(site: Site) -> list[str]:
    # Caddy sorts these directives: forward_auth, request_header, and then handle, route and reverse_proxy. So a handle
    # block that the owner adds is protected too, which it would not be if the check were inside a route block. Lines
    # with the same directive keep their order only if they all have a named matcher.
    always = "not vars caveau_never set"
    # The path matcher would ignore case and resolve "..", while the application gets the path as it was sent.
    # In Caddy 2.11.1, vars_regexp would expand placeholders in the visitor's query, and read the files that they name.
    paths = "|".join(path.replace(".", "[.]") for path in site.public_paths)
    is_protected = f'not expression `{{http.request.orig_uri}}.matches("^({paths})([?]|$)")`' if paths else always
    # Debian's Caddy does not know the newer spelling, tls_trust_pool.
    transport = ["\ttransport http {", f"\t\ttls_trusted_ca_certs {site.ca_file}", "\t}"] if site.ca_file else []
    return [
        f"@caveau_all {always}",
        f"@caveau_protected {is_protected}",
        f"forward_auth @caveau_protected {site.server} {{",
        f"\turi {site.gate}?host={{host}}",
        "\theader_up Host {upstream_hostport}",  # for a proxy in front of Caveau
        "\theader_up X-Forwarded-Uri {http.request.orig_uri}",  # as it was before the owner's handle_path
        *transport,
        "}",
        "@caveau_unproved {",
        *([f"\t{is_protected}"] if paths else []),
        f"\tnot vars {_from_response(PROOF_HEADER)} yes",
        "}",
        # The directive respond would sort after the owner's handle blocks, so this dials a socket that cannot exist.
        "forward_auth @caveau_unproved unix//dev/null/the-response-was-not-from-caveau {",
        "\turi /",
        "}",
        # In some versions, copy_headers keeps the visitor's header if the response has an empty one.
        "request_header @caveau_all -Remote*",
        *(f"request_header @caveau_protected {header} {_from_response(header)}" for header in IDENTITY_HEADERS),
        # reverse_proxy removes the headers that Connection names, so a user could hide their identity or their groups.
        # Debian's Caddy takes an empty replacement for none, and would then overwrite the header of a WebSocket.
        "request_header Connection (?i)remote ignored",
    ]


def _from_response(header: str) -> str:
    return f"{{http.reverse_proxy.header.{header}}}"
