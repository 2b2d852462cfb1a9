"""``config/urls`` and ``config/cluster``: the URLs in certificates, and those of the mount."""

from dataclasses import replace
from typing import Annotated, Any
from urllib.parse import urlsplit

import orjson

from ...common.errors import InvalidRequest
from ...framework.messages import Request, Response
from ...framework.params import Field, NoParams, Params
from ...framework.routes import read, update
from ...framework.stored_record import to_stored
from ...framework.vault_types import empty_problem, padding_problem
from ...framework.wire import PASTED
from .aia import Urls
from .store import CLUSTER, URLS, Store

_SCHEMES = ("http", "https", "ldap", "ldaps", "ftp")  # RFC 5280, sections 4.2.1.13 and 4.2.2.1


def _url_problem(raw: Any) -> str:
    is_upper_case = str(raw).startswith("HTTP")
    return "must have its scheme in lower case" if is_upper_case else empty_problem(raw) or padding_problem(raw)


class UrlFields(Params, fields_of=Urls):
    enable_templating: Annotated[bool, Field(
        "Fill in {{issuer_id}}, {{cluster_path}} and {{cluster_aia_path}} in these URLs.",
    )] = False  # fmt: skip


class ClusterFields(Params):
    path: Annotated[
        str,
        Field(
            "URL of this mount for clients, such as https://vault.example.com/v1/pki.", PASTED, vault_check=_url_problem
        ),
    ] = ""
    aia_path: Annotated[
        str, Field("URL of this mount for AIA, CRLs and OCSP. It may use plain HTTP.", PASTED, vault_check=_url_problem)
    ] = ""


class UrlRoutes(Store):
    @read("config/urls")
    async def read_urls(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the URLs that certificates contain."""
        return _describe_urls(Urls.load(await self.settings(req.storage, URLS)))

    @update("config/urls")
    async def write_urls(self, req: Request, p: UrlFields) -> Response:
        """Set the AIA, CRL and OCSP URLs in issued certificates. Omitted settings keep their values."""
        urls = Urls.load(await self.settings(req.storage, URLS))
        changes = {name: getattr(p, name) for name in p.given}
        templates = changes.pop("enable_templating", urls.templates)
        urls = replace(urls, templates=templates, **changes)
        check_urls(urls)
        req.storage.put(URLS, to_stored(urls))
        warnings = []
        if urls.templates:
            cluster = await self.cluster(req.storage)
            try:
                urls.expand_templates(
                    {"issuer_id": "x", "cluster_path": cluster.path, "cluster_aia_path": cluster.aia_path}
                )
            except InvalidRequest as error:
                warnings.append(f"issuance will fail: {error}")
        return Response(data=_describe_urls(urls), warnings=warnings)

    @read("config/cluster")
    async def read_cluster(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the URLs of the mount for clients. If the server has a public address, default_path replaces those that
        are empty.
        """
        settings, default = _with_cluster_defaults(await self.settings(req.storage, CLUSTER)), self.public_url()
        return settings | ({"default_path": default} if default else {})

    @update("config/cluster")
    async def write_cluster(self, req: Request, p: ClusterFields) -> Response:
        """Set the URLs at which clients reach this mount. Omitted settings keep their values."""
        settings = _with_cluster_defaults(await self.settings(req.storage, CLUSTER))
        for name in p.given:
            url = getattr(p, name)
            if url and not is_url(url):
                raise InvalidRequest(f"invalid, non-URL {name} given to cluster: {url[:256]}")
            settings[name] = url
        req.storage.put(CLUSTER, orjson.dumps(settings))
        mount, warnings = f"/v1/{self.context.namespace}{self.context.mount_point}".rstrip("/"), []
        if p.path and not p.path.rstrip("/").endswith(mount):
            warnings.append(f"ACME clients will not find this mount: path does not end in {mount}")
        return Response(data=settings, warnings=warnings)


def _with_cluster_defaults(stored: dict[str, str]) -> dict[str, str]:
    return {"path": "", "aia_path": "", **stored}


def _describe_urls(urls: Urls) -> dict[str, Any]:
    """Return the AIA, CRL and OCSP URLs as API response data, with ``templates`` renamed to ``enable_templating``."""
    data = urls.dump()
    return {"enable_templating": data.pop("templates"), **data}


def is_url(text: str) -> bool:
    """Return whether ``text`` is a URL that a certificate can contain."""
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError:
        return False
    return bool(parts.scheme in _SCHEMES and parts.hostname and port != 0 and text.isascii()
                and text.isprintable() and " " not in text)  # fmt: skip


def check_urls(urls: Urls) -> None:
    """Raise InvalidRequest for a URL that is invalid once templates are filled in."""
    placeholders = {"issuer_id": "x", "cluster_path": "http://x", "cluster_aia_path": "http://x"}
    for name, value in urls.expand_templates(placeholders).dump().items():
        for url in value if isinstance(value, tuple) else ():
            if not is_url(url):
                raise InvalidRequest(
                    f"invalid URL found in Authority Information Access (AIA) parameter {name}: {url[:256]}"
                )
