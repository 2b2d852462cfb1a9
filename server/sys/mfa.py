"""``sys/mfa/validate``: the second phase of a login with MFA."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from typing import Annotated, Any

from ...framework import Field, Params, Response, update
from ...framework.errors import InvalidRequest
from ...framework.wire import MAP
from ..requests.request import CoreRequest
from .base import SystemRoutes


class ValidateParams(Params):
    mfa_request_id: Annotated[str, Field("Request id from the answer to the login.")] = ""
    mfa_payload: Annotated[Mapping[str, Any], Field(
        "For each method id, a list with the passcode; empty to confirm on another device.", MAP, sensitive=True,
    )] = field(default_factory=dict)  # fmt: skip


class MfaRoutes(SystemRoutes):
    @update("mfa/validate", auth=False, in_namespaces=True)
    async def validate_mfa(self, req: CoreRequest, p: ValidateParams) -> Response:
        """Validate the MFA credentials of a pending login, and return its token.

        After a failure, you can retry with the same request ID for five minutes.
        """
        if not p.mfa_request_id:
            raise InvalidRequest("missing request ID")
        if not all(isinstance(values, list) for values in p.mfa_payload.values()):
            raise InvalidRequest("invalid mfa payload")
        return req.tenant.namespaces.mfa.logins.validate(req, p.mfa_request_id, p.mfa_payload)
