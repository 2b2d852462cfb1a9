"""The Google Cloud connection settings that the ``gcp`` auth method and secrets engine store in ``config``."""

import re
from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any, Self, override

import orjson

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.messages import NOTHING
from ...framework.params import Field, Params
from ...framework.toolkit.schedules import AutomatedRotation, normalize_schedule_changes
from ...framework.toolkit.stored_config import changed_address_warnings, check_url
from ...framework.wire import PAIRS

TOKEN_URL = "https://oauth2.googleapis.com/token"
"""Google's OAuth token endpoint. Assertions always have this audience, even if they are sent to another URL."""

_NOT_A_KEY_MESSAGE = "credentials must be the JSON key of a service account"
_REQUIRED_KEY_FIELDS = ("client_email", "private_key", "private_key_id", "token_uri")
_PUBLIC_KEY_FIELDS = ("client_email", "client_id", "private_key_id", "project_id")
_HOSTS = {"api": "www", "crm": "cloudresourcemanager"}
_SERVICE = re.compile(r"[a-z][a-z0-9-]{0,62}")


@record_class(frozen=True, slots=True)
class GoogleConfig(AutomatedRotation):
    """The stored Google Cloud connection settings.

    A service is named by the first label of its host, such as ``iam`` for iam.googleapis.com, or by one of the legacy
    names ``api`` and ``crm``.
    """

    credentials: Annotated[
        str,
        Field(
            "JSON key of the service account that calls Google Cloud. Defaults to the file in "
            "GOOGLE_APPLICATION_CREDENTIALS.",
            sensitive=True,
        ),
    ] = field(default="", repr=False)
    custom_endpoint: Annotated[
        dict[str, str],
        Field("Custom URLs of Google Cloud APIs, by service name, such as api, iam, crm or compute.", PAIRS),
    ] = field(default_factory=dict)

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is invalid."""
        if self.credentials:  # A placeholder is saved, as in Vault, and fails when it is used.
            _parse_object(self.credentials)
        for service in self.custom_endpoint:
            if not _SERVICE.fullmatch(service):
                raise InvalidRequest(
                    f"the keys of custom_endpoint must be service names, such as iam, not {service[:64]!r}"
                )
            check_url(f"custom_endpoint {service}", self.url(service))
        AutomatedRotation.check(self)
        if self.rotation_period or self.rotation_schedule:
            if not self.credentials:
                raise InvalidRequest("automatic rotation requires a service account key: set credentials first")
            parse_key(self.credentials)

    @override
    def changed(self, p: Params, data: Mapping[str, Any] = NOTHING) -> Self:
        """Apply a request as ``Settings.changed`` does, but merge ``custom_endpoint`` instead of replacing it."""
        schedule = normalize_schedule_changes(
            {name: getattr(p, name) for name in p.given & AutomatedRotation.specs().keys()}
        )
        config = AutomatedRotation.changed(replace(self, **schedule), p, data)
        if "custom_endpoint" in p.given:
            merged = self.custom_endpoint | config.custom_endpoint
            config = replace(config, custom_endpoint={service: url for service, url in merged.items() if url})
        return config

    def endpoint_warnings(self, old: Self, p: Params) -> list[str]:
        """Return a warning if an update from ``old`` adds a URL that receives tokens for the stored credentials."""
        changed = old.credentials and not self.recipients <= old.recipients
        return changed_address_warnings(p, "custom_endpoint", "credentials") if changed else []

    @override
    def wire(self) -> dict[str, Any]:
        """Return the configuration as API response data, including the non-secret fields of the service account key."""
        data = AutomatedRotation.wire(self)
        if not self.custom_endpoint:
            del data["custom_endpoint"]
        if self.credentials:
            key = _parse_object(self.credentials)
            data |= {name: key[name] for name in _PUBLIC_KEY_FIELDS if name in key}
        return data

    def url(self, service: str) -> str:
        """Return the base URL of a service: its custom endpoint, or Google's default. A region may follow a dot."""
        url = self.custom_endpoint.get(service.partition(".")[0]) or default_url(service)
        return (url if "://" in url else f"https://{url}").rstrip("/")

    @property
    def recipients(self) -> set[str]:
        """The custom endpoint URLs that receive access tokens."""
        return {url for service in self.custom_endpoint if (url := self.url(service)) != default_url(service)}


def default_url(service: str) -> str:
    return f"https://{_HOSTS.get(service, service)}.googleapis.com"


def parse_key(text: str) -> Mapping[str, str]:
    """Parse the JSON key of a service account. Raises InvalidRequest if it is malformed."""
    key = {"token_uri": TOKEN_URL} | _parse_object(text)
    if not all(isinstance(key.get(name), str) for name in _REQUIRED_KEY_FIELDS):
        raise InvalidRequest(_NOT_A_KEY_MESSAGE)
    return key


def _parse_object(text: str) -> dict[str, Any]:
    """Parse a key or a placeholder for one. Raises InvalidRequest."""
    try:
        fields = orjson.loads(text.strip().removeprefix("\ufeff"))
    except orjson.JSONDecodeError:
        fields = None
    if not isinstance(fields, dict):
        raise InvalidRequest(_NOT_A_KEY_MESSAGE)
    if isinstance(fields.get("token_uri"), str):
        check_url("token_uri", fields["token_uri"])
    return fields
