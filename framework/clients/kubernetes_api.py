"""A client for the Kubernetes API server, its connection settings, and label selectors."""

import asyncio
import logging
from collections.abc import Mapping
from functools import lru_cache
from typing import Annotated, Any
from urllib.parse import quote

from ...common.clock import Clock
from ...common.host.pod import SERVICE_ACCOUNT_DIRECTORY, may_send_pod_token, pod_file
from ...common.records import record_class
from ..formats.yamltext import loads
from ..params import Field
from ..settings import Settings
from . import json_api
from .http_client import HttpClient
from .json_api import ApiError

_log = logging.getLogger("caveau.framework.kubernetes_api")

_MAX_CONCURRENT_REQUESTS = 32  # thousands of pods may start at the same moment
_REREAD_SECONDS = 60.0  # Kubernetes replaces the files of a pod long before they expire
_NOT_IDEMPOTENT = {"repeatable": False}


@record_class(frozen=True, slots=True)
class Cluster(Settings):
    """The base class of stored settings that describe the connection to a cluster's API server."""

    kubernetes_host: Annotated[str, Field("URL of the API server, or its host and port.")] = ""
    kubernetes_ca_cert: Annotated[
        str, Field("PEM-encoded CA certificates of the API server. Defaults to those of this server's pod.")
    ] = ""
    disable_local_ca_jwt: Annotated[
        bool,
        Field(
            "If true, do not use the token and CA certificate of this server's pod. The system CAs are used "
            "unless another CA is given."
        ),
    ] = False

    @property
    def url(self) -> str:
        """The API server's base URL without a trailing slash. The scheme defaults to ``https``."""
        host = self.kubernetes_host.strip().rstrip("/")
        return host if "://" in host else f"https://{host}"


class ApiServer:
    """A client for one API server. It caches its connections, and the token and CA certificate of this server's pod."""

    def __init__(self, cluster: Cluster, token: str, clock: Clock, *, server_credentials: bool) -> None:
        """``token`` is a service account token; if it is empty, the pod's is used. See
        ``Context.server_credentials``.
        """
        self.cluster, self._configured_token = cluster, token.strip()
        self._server_credentials = server_credentials
        self._clock = clock
        self._client: HttpClient | None = None
        self._trusted = self._pod_token = ""  # the CA certificates in use, and the token of this server's pod
        self._files_read_at = 0.0  # when the files of the pod were read
        # time spent waiting here is not part of a request's timeout
        self._semaphore = asyncio.Semaphore(_MAX_CONCURRENT_REQUESTS)
        self._clients: list[HttpClient] = []  # also those with older CA certificates: requests may still use them

    async def close(self) -> None:
        for client in self._clients:
            await client.close()

    @property
    def has_token(self) -> bool:
        """Whether there is a configured token, or one of this server's pod."""
        return bool(self._configured_token or self._pod_token)

    async def request(
        self, method: str, path: str, body: Mapping[str, Any] | None = None, *, other_token: str = ""
    ) -> dict[str, Any]:
        """Send a request, and return the JSON object in the response. Raises ApiError on failure.

        Build ``path`` with ``path_of``. ``other_token`` is used only if there is no configured token and no pod token.
        """
        client = await self._current_client()
        token = self._configured_token or self._pod_token or other_token
        if not token:
            raise ApiError(
                "no token for the API server is available: this server has no pod token, so configure one", 401
            )
        url = self.cluster.url + path
        async with self._semaphore:
            return await json_api.request_json(
                client, "the API server", method, url, token=token, body=body, retries=_NOT_IDEMPOTENT
            )

    async def _current_client(self) -> HttpClient:
        """Return a client that trusts the current CA certificates. The files of this server's pod are read again every
        minute. Raises ApiError."""
        cluster = self.cluster
        if self._client is not None and self._clock.monotonic() - self._files_read_at <= _REREAD_SECONDS:
            return self._client
        if self._client is not None:
            self._files_read_at = self._clock.monotonic()  # concurrent requests keep using the current client
        trusted, token = cluster.kubernetes_ca_cert, ""
        if not cluster.disable_local_ca_jwt:
            pod_ca = await pod_file("ca.crt")
            # Only the pod's own cluster gets its token. Otherwise, anyone who can configure a mount could obtain it.
            is_pod_cluster = (
                pod_ca and cluster.url.startswith("https://") and "".join(trusted.split()) in "".join(pod_ca.split())
            )
            if is_pod_cluster and may_send_pod_token(cluster.url, allowed=self._server_credentials):
                token = (await pod_file("token")).strip()
            elif is_pod_cluster and not self._configured_token and self._client is None:
                _log.warning(
                    "the token of this server's pod is not sent to %s: outside the root namespace, use"
                    " kubernetes_host=https://kubernetes.default.svc or configure a token", cluster.url,
                )  # fmt: skip
            trusted = trusted or pod_ca or self._trusted
            if not trusted:  # the client would trust every CA of the system
                raise ApiError(f"{SERVICE_ACCOUNT_DIRECTORY}/ca.crt cannot be read")
        self._pod_token, self._files_read_at = token, self._clock.monotonic()
        if self._client is None or trusted != self._trusted:
            self._client, self._trusted = HttpClient(trusted), trusted
            self._clients.append(self._client)
        return self._client


def path_of(base: str, *names: str) -> str:
    """Build the path of an object or collection: ``path_of("/api/v1/namespaces", "shop", "serviceaccounts")``.

    Raises ApiError if a name is empty or would traverse the path.
    """
    for name in names:
        if name in ("", ".", ".."):
            raise ApiError(f"invalid object name {name!r}", 404)
    return "/".join([base, *(quote(name, safe="") for name in names)])


_OPERATORS = {
    "In": lambda value, values: value in values,
    "NotIn": lambda value, values: value not in values,
    "Exists": lambda value, values: value is not None,
    "DoesNotExist": lambda value, values: value is None,
}


@lru_cache(100)
def parse_selector(text: str) -> Mapping[str, Any]:
    """Parse a label selector: ``matchLabels`` and ``matchExpressions``, in JSON or YAML. Do this in a thread when it is
    new. Raises ValueError."""
    selector = loads(text)
    if not isinstance(selector, dict) or selector.keys() - {"matchLabels", "matchExpressions"}:
        raise ValueError("a selector may contain only matchLabels and matchExpressions")
    labels, expressions = selector.get("matchLabels") or {}, selector.get("matchExpressions") or []
    if not isinstance(labels, dict) or not _is_string_list([*labels, *labels.values()]):
        raise ValueError('matchLabels must be a map of strings, such as {"team": "shop"}')
    if not isinstance(expressions, list) or not all(map(_is_expression, expressions)):
        raise ValueError(
            f"each entry of matchExpressions must have a key, an operator ({', '.join(_OPERATORS)}) and values"
        )
    return {"matchLabels": labels, "matchExpressions": expressions} if labels or expressions else {}


def _is_expression(expression: object) -> bool:
    """Return whether this is a valid ``matchExpressions`` item of a label selector: it has a key and a known operator,
    and has values only for ``In`` and ``NotIn``, which require them.
    """
    if not isinstance(expression, dict) or not _is_string_list([expression.get("key"), expression.get("operator")]):
        return False
    operator, values = expression["operator"], expression.get("values") or []
    return operator in _OPERATORS and _is_string_list(values) and bool(values) == (operator in ("In", "NotIn"))


def _is_string_list(values: object) -> bool:
    """Return whether this is a list of strings. YAML's ``true`` and ``1`` are not strings, and never equal a label."""
    return isinstance(values, list) and all(isinstance(value, str) for value in values)


def selector_matches(selector: Mapping[str, Any], labels: Mapping[str, str]) -> bool:
    """Return whether a selector matches an object with these labels. An empty one matches all."""
    return all(labels.get(name) == value for name, value in selector.get("matchLabels", {}).items()) and all(
        _OPERATORS[expression["operator"]](labels.get(expression["key"]), expression.get("values") or ())
        for expression in selector.get("matchExpressions", ())
    )
