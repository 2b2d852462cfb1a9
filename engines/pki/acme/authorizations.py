"""``authorization/ID`` and ``challenge/ID/TYPE``: clients prove that they control a name (RFC 8555 section 7.5)."""

from typing import Annotated, Any

from ....common.clock import rfc3339
from ....framework.messages import Response
from ....framework.params import Field, Params
from .exchange import Directory, SignedParams, SignedRequest, not_found_problem, signed_route
from .problems import Problem
from .records import DEACTIVATED, PENDING, PROCESSING, VALID, Authorization, Challenge
from .validation import Validation

_RETRY_AFTER_SECONDS = "1"  # How long the client should wait before it polls for the result.


class AuthorizationId(SignedParams):
    auth_id: Annotated[str, Field("Id of the authorization.", path=True)]


class ChallengeId(AuthorizationId):
    challenge_type: Annotated[str, Field("Type of the challenge: http-01, dns-01 or tls-alpn-01.", path=True)]


class AuthorizationChange(Params):
    status: Annotated[str, Field("New status: deactivated, to give up the authorization.")] = ""


class AuthorizationRoutes(Validation):
    @signed_route("authorization/{auth_id:segment}")
    async def authorization(self, call: SignedRequest, p: AuthorizationId) -> Response:
        """Show an authorization and its challenges, or deactivate it."""
        authorization = await _require_authorization(call, p)
        if call.message.payload and (status := call.load(AuthorizationChange).status):
            if status != DEACTIVATED or authorization.status not in (PENDING, VALID):
                raise Problem(f"an authorization can only be changed from {PENDING} or {VALID} to {DEACTIVATED}")
            authorization.status = DEACTIVATED
            authorization.save(call.storage)
        return _add_retry_after(call.json(_authorization_json(call.directory, authorization)), authorization)

    @signed_route("challenge/{auth_id:segment}/{challenge_type:segment}")
    async def challenge(self, call: SignedRequest, p: ChallengeId) -> Response:
        """Start the validation of a challenge, or show it."""
        authorization = await _require_authorization(call, p)
        challenge = next(
            (candidate for candidate in authorization.challenges if candidate.type == p.challenge_type), None
        )
        if challenge is None:
            raise not_found_problem("challenge")
        if call.message.payload and authorization.status == PENDING and authorization.active_challenge is None:
            challenge.status = PROCESSING
            authorization.save(call.storage)
            self.schedule_validation(call.storage, authorization)
        response = call.json(_challenge_json(call.directory, authorization, challenge))
        response.headers = {"Link": f'<{_authorization_url(call.directory, authorization)}>;rel="up"'}
        return _add_retry_after(response, authorization)


async def _require_authorization(call: SignedRequest, p: AuthorizationId) -> Authorization:
    """Return the authorization named in the path. Raises Problem if the signing account does not have it."""
    authorization = await Authorization.find(call.storage, call.owner.id, p.auth_id)
    if authorization is None:
        raise not_found_problem("authorization")
    return authorization


def _add_retry_after(response: Response, authorization: Authorization) -> Response:
    """Add a Retry-After header to ``response`` if a challenge is being validated."""
    if authorization.active_challenge is not None:
        response.headers = {**response.headers, "Retry-After": _RETRY_AFTER_SECONDS}
    return response


def _authorization_url(directory: Directory, authorization: Authorization) -> str:
    return directory.url(f"authorization/{authorization.id}")


def _authorization_json(directory: Directory, authorization: Authorization) -> dict[str, Any]:
    """Return the authorization object that ACME clients receive (RFC 8555 section 7.1.4), with challenge URLs under
    ``directory``.
    """
    body = {
        "identifier": authorization.identifier,
        "status": authorization.status,
        "expires": rfc3339(int(authorization.expires)),
        "challenges": [_challenge_json(directory, authorization, challenge) for challenge in authorization.challenges],
    }
    return {**body, "wildcard": True} if authorization.wildcard else body


def _challenge_json(directory: Directory, authorization: Authorization, challenge: Challenge) -> dict[str, Any]:
    """Return the challenge object that ACME clients receive (RFC 8555 section 8), with its validation time or error if
    it has one.
    """
    body: dict[str, Any] = {
        "type": challenge.type,
        "url": directory.url(f"challenge/{authorization.id}/{challenge.type}"),
        "status": challenge.status,
        "token": challenge.token,
    }
    if challenge.validated:
        body["validated"] = challenge.validated
    if challenge.error is not None:
        body["error"] = challenge.error
    return body
