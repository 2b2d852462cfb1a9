"""``sys/mfa/validate``: the second phase of a login with MFA."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import field
from typing import Annotated, Any

from ....common.errors import InvalidRequest
from ....framework import Field, Params, Response, update
from ....framework.wire import MAP
from ...access.requests.request import CoreRequest
from ...mounts.route_groups import RouteGroup


class ValidateParams(Params):
    mfa_request_id: Annotated[str, Field("MFA request ID from the login response.")] = ""
    mfa_payload: Annotated[
        Mapping[str, Any],
        Field(
            "Map from MFA method IDs to a list containing the passcode. Use an empty list for push methods.",
            MAP,
            sensitive=True,
        ),
    ] = field(default_factory=dict)


class MfaRoutes(RouteGroup):
    validate_login: Callable[[CoreRequest, str, Mapping[str, Any]], Awaitable[Response]]

    @update("mfa/validate", auth=False, in_namespaces=True, login_listener=True)
    async def validate_mfa(self, req: CoreRequest, p: ValidateParams) -> Response:
        """Validate the MFA credentials of a pending login, and return its token.

        After a failure, you can retry with the same request ID for five minutes.

        If a passkey can satisfy the login, the login's mfa_requirement.passkey has the enforcements in constraints, and
        the options for navigator.credentials.get. Send the result as "mfa_payload": {"passkey": [RESULT]}.
        """
        if not p.mfa_request_id:
            raise InvalidRequest("missing request ID")
        if not all(isinstance(values, list) for values in p.mfa_payload.values()):
            raise InvalidRequest("invalid mfa payload")
        return await self.validate_login(req, p.mfa_request_id, p.mfa_payload)
