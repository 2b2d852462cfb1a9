"""A secret that the agent or ``caveau run`` has read, and keeps valid."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any
from urllib.parse import parse_qs

from ..cli.http.client import APIError, Client, ClientError
from .kv_versions import Version
from .lifetimes import NOT_EXTENDED, RenewalPlan, is_temporary, log_given_up, plan_renewal, plan_reread


class SecretNotFound(Exception):
    """A secret does not exist. ``metadata`` is that of its version, if the server knows it as deleted."""

    def __init__(self, message: str, metadata: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.metadata = metadata or {}


def read_secret(client: Client, path: str, query: str, *, name: str) -> dict[str, Any]:
    """Read an API path. Raises ClientError, or SecretNotFound with ``name`` if the secret is missing or deleted.

    A request that waits for approval returns its wrapping token, which a template can render.
    """
    secret = client.with_settings(returns_held=True).read(path, query=parse_qs(query)) or {}
    data = secret.get("data") or {}
    metadata = data.get("metadata")
    is_deleted = isinstance(metadata, dict) and metadata.get("deletion_time") and data.get("data") is None
    if is_deleted or not any(secret.get(part) is not None for part in ("data", "auth", "wrap_info")):
        raise SecretNotFound(f"no secret exists at {name}", metadata if is_deleted else None)
    return secret


def read_version(client: Client, path: str, number: int) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the fields and the metadata at an API path of KV version 2, which are empty if not available.

    A deleted version still has metadata. Raises ClientError.
    """
    try:
        data = read_secret(client, path, f"version={number}", name=path).get("data") or {}
    except SecretNotFound as error:
        return {}, error.metadata
    except APIError as error:
        if error.status != 403:  # A policy may allow only the latest version.
            raise
        return {}, {}
    return data.get("data") or {}, data.get("metadata") or {}


class HeldSecret:
    """A value, with the plan to renew it or read it again. ``token`` is set if the secret is a token."""

    def __init__(
        self, value: Any, plan: RenewalPlan, lease: str = "", token: str = "", first_ttl: float = 0, accessor: str = ""
    ) -> None:
        self.value, self.plan, self.first_ttl = value, plan, first_ttl
        self.lease, self.token, self.accessor = lease, token, accessor
        self.version: Version | None = None  # in KV version 2
        self._static_role: dict[str, Any] | None = None  # the response's data without its "ttl"

    @classmethod
    def from_response(
        cls, secret: dict[str, Any], value: Any, now: float, interval: float, threshold: float, *, is_kv: bool = False
    ) -> HeldSecret:
        """``interval`` applies to a static secret, and ``threshold`` is the ``fraction`` of ``plan_renewal``."""
        # A user chooses the fields of a KV secret, so they must not pass for those of a certificate or a static role.
        data, auth = {} if is_kv else secret.get("data") or {}, secret.get("auth") or {}
        lease = str(secret.get("lease_id") or "")
        ttl = float(auth.get("lease_duration") or secret.get("lease_duration") or 0)
        renewable = bool(auth.get("renewable") if auth else secret.get("renewable"))
        static_role = None
        if lease or auth:
            next_plan = plan_renewal(now, ttl, ttl, renewable, threshold) if ttl else plan_reread(now, 1e9)
        elif "certificate" in data and isinstance(data.get("expiration"), int):
            next_plan = plan_renewal(now, max(data["expiration"] - time.time(), 1.0), 0, False, threshold)
        elif data.keys() & {"rotation_period", "rotation_schedule"} and isinstance(data.get("ttl"), int):
            scheduled = RenewalPlan(now + max(data["ttl"], 0) + 1, False, 0)  # the rotation of a static role's password
            next_plan = min(scheduled, plan_reread(now, interval))  # "rotate-role" can change it at any time.
            static_role = {name: field for name, field in data.items() if name != "ttl"}
        elif "secret_id" in data and isinstance(data.get("secret_id_ttl"), int) and data["secret_id_ttl"]:
            next_plan = plan_renewal(now, data["secret_id_ttl"], 0, False, threshold)
        else:
            next_plan = plan_reread(now, min(ttl, interval) if ttl > 0 else interval)
        token = str(auth.get("client_token") or "")
        held = cls(value, next_plan, lease, token, ttl, str(auth.get("accessor") or ""))
        held._static_role = static_role
        return held

    def replacing(self, previous: HeldSecret | None) -> HeldSecret:
        """Keep a static role's previous value if only its ``ttl`` has changed, which must not restart a program."""
        if previous and self._static_role and self._static_role == previous._static_role:
            self.value = previous.value
        return self

    def renew(self, client: Client, clock: Callable[[], float], threshold: float) -> bool:
        """Renew the lease or token. Returns False if it must be read again, and raises on transient errors."""
        if not self.plan.renews:
            self.give_up(NOT_EXTENDED)
            return False
        requested = clock()
        try:
            if self.token:
                response = client.with_settings(token=self.token).write("auth/token/renew-self", {}) or {}
                response = response.get("auth") or {}
            else:
                response = client.write("sys/leases/renew", {"lease_id": self.lease}) or {}
        except ClientError as error:
            if isinstance(error, APIError) and not is_temporary(error.status):
                self.give_up(f"the renewal failed: {error.reason}")
                return False
            raise
        ttl, renewable = float(response.get("lease_duration") or 0), bool(response.get("renewable"))
        self.plan = plan_renewal(requested, ttl, self.first_ttl, renewable, threshold)
        if ttl <= 0:
            self.give_up(NOT_EXTENDED)
        return ttl > 0

    def give_up(self, reason: str) -> None:
        """Stop renewing the lease or token, if there is one, and log that once."""
        log_given_up(self.lease, self.accessor, reason)
        self.lease, self.accessor, self.plan = "", "", self.plan._replace(renews=False)
