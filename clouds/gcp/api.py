"""A client for Google Cloud APIs.

It obtains access tokens with the configured service account key, or with the server's ambient credentials.
"""

import asyncio
import os
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, ClassVar, override
from urllib.parse import quote, urlencode

from ...common.clock import Clock
from ...common.errors import InvalidRequest
from ...common.host.optional_packages import extra
from ...common.records import record_class
from ...framework.clients import json_api
from ...framework.clients.http_client import DEFAULT_TIMEOUT_SECONDS, BaseHttpClient, HttpClient
from ...framework.engine import Context
from ...framework.formats.jsontext import parse_object
from ...framework.formats.web_tokens import sign_token
from ...framework.messages import NOTHING
from ...framework.storage import ReadView
from ...framework.toolkit.stored_config import StoredConfig
from ..server_credentials import Permission, check_recipients
from .config import TOKEN_URL, GoogleConfig, parse_key

_SCOPE = "https://www.googleapis.com/auth/cloud-platform"
_GRANT = "urn:ietf:params:oauth:grant-type:jwt-bearer"
_TOKEN_TTL_SECONDS, _EXPIRY_MARGIN_SECONDS = 3600, 60
_GOOGLE_AUTH_TTL_SECONDS = 300  # Assumed lifetime of any access token from google-auth.
_SERVICE_ACCOUNT_TYPE = "service_account"
_PROPAGATION_ERRORS = (b"NOT_FOUND", b"gserviceaccount.com does not exist", b"invalid_grant")
"""Errors for requests about a newly created account or key, which can take a minute to propagate
(cloud.google.com/iam/docs/service-accounts-create)."""
_FRESH_TIMEOUT_SECONDS, _FRESH_MAX_RETRIES = 40.0, 20  # Retry limits for such requests.


@record_class(frozen=True, slots=True)
class ServiceAccount:
    """A service account. ``id`` is its unique ID, which changes if the account is recreated with the same name."""

    id: str
    email: str
    project: str

    @property
    def path(self) -> str:
        return account_path(self.email, self.project)


def account_path(email_or_id: str, project: str = "-") -> str:
    """Return the API path of a service account. Without a project, Google returns 403 instead of 404 if it is
    missing.
    """
    return f"/v1/projects/{quote(project, safe=':')}/serviceAccounts/{quote(email_or_id, safe='@')}"


class GoogleClient:
    """A Google Cloud API client that caches its access token."""

    def __init__(
        self, config: GoogleConfig, clock: Clock, client: BaseHttpClient, *, server_credentials: Permission,
        file: str = "", metadata: str = "", service: str = "Google", explains: bool = False,
        seconds: float = DEFAULT_TIMEOUT_SECONDS,
    ) -> None:  # fmt: skip
        """Create a client.

        ``server_credentials`` controls whether the server's ambient credentials may be used. ``file`` is a key file
        that overrides the one in the environment. ``metadata`` is the host of the metadata service if the environment
        names none; by default it is not queried. ``service``, ``explains`` and ``seconds`` (the timeout) are passed to
        ``json_api``.
        """
        self.config = config
        self._ambient_permission, self._file, self._metadata = server_credentials, file, metadata
        self._clock = clock
        self._send = partial(json_api.request_json, client, service, explains=explains, seconds=seconds)
        self._token, self._refresh_at = "", 0.0

    async def service_account(self, email_or_id: str, project: str = "-", *, fresh: bool = False) -> ServiceAccount:
        """Look up a service account. See ``request`` for ``fresh``.

        Raises InvalidRequest if the account is disabled, and ApiError if the lookup fails.
        """
        account = await self.request("GET", "iam", account_path(email_or_id, project), fresh=fresh)
        if account.get("disabled"):
            raise InvalidRequest("the service account is disabled")
        return ServiceAccount(str(account.get("uniqueId")), str(account.get("email")), str(account.get("projectId")))

    async def request(
        self,
        method: str,
        service: str,
        path: str,
        query: Mapping[str, str] | None = None,
        body: Mapping[str, Any] | None = None,
        *,
        headers: Mapping[str, str] | None = None,
        repeatable: bool = True,
        fresh: bool = False,
    ) -> dict[str, Any]:
        """Send an authenticated request to a Google service, and return the JSON response.

        ``repeatable`` means that the request is idempotent (see ApiRetries). ``fresh`` means that it concerns a newly
        created object, so "not found" errors are retried. Raises ApiError or InvalidRequest on failure.
        """
        url = self.config.url(service) + path + (f"?{urlencode(query)}" if query else "")
        options = _request_options(fresh=fresh, repeatable=repeatable)
        return await self._send(
            method, url, token=await self._get_access_token(), body=body, headers=headers or NOTHING, **options
        )

    async def request_access_token(
        self, key: Mapping[str, str], scopes: Sequence[str] = (_SCOPE,), *, fresh: bool = False
    ) -> tuple[str, int]:
        """Request an access token with a service account key (RFC 7523). Return it and its lifetime in seconds.

        Raises ApiError or InvalidRequest on failure.
        """
        now = int(self._clock.time())
        claims = {"iss": key["client_email"], "scope": " ".join(scopes), "aud": TOKEN_URL, "iat": now,
                  "exp": now + _TOKEN_TTL_SECONDS}  # fmt: skip
        try:
            assertion = await asyncio.to_thread(
                sign_token, claims, key["private_key"], "RS256", {"kid": key["private_key_id"]}
            )
        except ValueError:
            raise InvalidRequest("the private key in credentials cannot be used") from None
        form = urlencode({"grant_type": _GRANT, "assertion": assertion}).encode()
        response = await self._send("POST", key["token_uri"], form=form, **_request_options(fresh=fresh))
        return json_api.access_token("Google", response)

    async def _get_access_token(self) -> str:
        """Return an access token. It is cached until shortly before it expires."""
        now = self._clock.monotonic()
        if self._refresh_at <= now:
            key = self.config.credentials
            try:
                token, lifetime = await (
                    self.request_access_token(parse_key(key)) if key else self._request_ambient_token()
                )
            except json_api.ApiError as error:
                raise json_api.NoToken("Google", error) from None
            self._token, self._refresh_at = token, now + lifetime - _EXPIRY_MARGIN_SECONDS
        return self._token

    async def _request_ambient_token(self) -> tuple[str, int]:
        """Request an access token with the server's ambient credentials, from a file or from the metadata service."""
        env_metadata, metadata = os.environ.get("GCE_METADATA_HOST"), self._metadata
        file = self._file or os.environ.get("GOOGLE_APPLICATION_CREDENTIALS")
        if not file and (metadata or not env_metadata):  # Mounts prefer a metadata service that the environment names.
            file = await asyncio.to_thread(_gcloud_credentials_file)
        metadata = env_metadata or metadata
        if not (file or metadata):
            raise InvalidRequest("no Google Cloud credentials are available: set credentials in config")
        check_recipients("Google Cloud", *self.config.recipients, allowed=self._ambient_permission)
        if not file:  # cloud.google.com/compute/docs/metadata/overview
            url = f"http://{metadata}/computeMetadata/v1/instance/service-accounts/default/token"
            return json_api.access_token("Google", await self._send("GET", url, headers={"Metadata-Flavor": "Google"}))
        try:
            text = await asyncio.to_thread(Path(file).read_text)
        except (OSError, UnicodeDecodeError) as error:
            raise InvalidRequest(f"failed to read the server's Google Cloud credentials file: {error}") from None
        if (
            self._file
            or (parse_object(text.encode()) or {}).get("type", _SERVICE_ACCOUNT_TYPE) == _SERVICE_ACCOUNT_TYPE
        ):
            return await self.request_access_token(parse_key(text))
        return await asyncio.to_thread(_request_google_auth_token)


def _gcloud_credentials_file() -> str:
    """Return the path of the file from ``gcloud auth application-default login``, or an empty string if it is
    absent.
    """
    directory = os.path.expanduser(os.environ.get("CLOUDSDK_CONFIG") or "~/.config/gcloud")
    file = os.path.join(directory, "application_default_credentials.json")
    return file if os.path.isfile(file) else ""


def _request_google_auth_token() -> tuple[str, int]:
    """Request an access token with google-auth, which supports all credential types, such as users and federation.

    Raises InvalidRequest on failure.
    """
    with extra("gcpckms", "this kind of credentials for Google Cloud"):
        from google.auth import default, exceptions
        from google.auth.transport.requests import Request
    try:
        credentials, _ = default(scopes=[_SCOPE])
        credentials.refresh(Request())
    except (exceptions.GoogleAuthError, ValueError) as error:
        raise InvalidRequest(f"failed to authenticate to Google with the server's own credentials: {error}") from None
    return str(credentials.token), _GOOGLE_AUTH_TTL_SECONDS


def _request_options(*, fresh: bool, **retries: Any) -> dict[str, Any]:
    """Return the retry and timeout arguments for a ``json_api`` request."""
    if not fresh:
        return {"retries": retries}
    return {
        "retries": {"temporary": _PROPAGATION_ERRORS, "most": _FRESH_MAX_RETRIES, **retries},
        "seconds": _FRESH_TIMEOUT_SECONDS,
    }


class GoogleMount[G: GoogleConfig](StoredConfig[G]):
    """Base class of mounts that call Google Cloud. ``explains`` is passed to ``json_api``."""

    explains: ClassVar[bool] = False

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._client = HttpClient()
        self._google: GoogleClient | None = None

    async def config_or_default(self, storage: ReadView) -> G:
        """Return the stored configuration, or the defaults."""
        config = await self.config(storage)
        if config is None:
            default: Any = self.record()
            return default  # type: ignore[no-any-return]
        return config

    async def google(self, storage: ReadView) -> GoogleClient:
        """Return the Google Cloud client, which is cached until the configuration changes."""
        config = await self.config_or_default(storage)
        if self._google is None or self._google.config != config:
            self._google = self.create_google_client(config)
        return self._google

    def create_google_client(self, config: GoogleConfig) -> GoogleClient:
        """Return a Google Cloud API client that authenticates with ``config`` and shares the mount's HTTP client."""
        allowed = self.context.server_credentials
        return GoogleClient(config, self.clock, self._client, server_credentials=allowed, explains=self.explains)

    @override
    async def cleanup(self) -> None:
        await self._client.close()
