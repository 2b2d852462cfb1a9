"""The parameters of an authorization request (OpenID Connect Core 1.0, sections 3.1.2.1, 5.2, 5.5, 6 and 7.2.1).

Unknown parameters are ignored, as RFC 6749 requires. So is an optional parameter whose value asks for nothing, such as
the text "undefined" that a script sends for a variable that is not set.
"""

import re
from contextlib import suppress
from typing import Annotated, Any, Final, NamedTuple

from ....framework import Field
from ....framework.formats import jsontext
from ....framework.wire import ANY, STRING, Wire
from .base import Name, OAuthError

RESPONSE_MODES: Final = ("query", "fragment", "form_post")
PROMPTS: Final = ("none", "login", "consent", "select_account")
CHALLENGE_METHODS: Final = ("plain", "S256")
UNSUPPORTED_PARAMETERS: Final = ("request", "request_uri")
"""The specification defines the error ``NAME_not_supported`` for each of these."""
UNSUPPORTED_RESPONSE_MODE: Final = re.compile(r"web_message|(\w+\.)?jwt")
"""Other specifications define these modes. Any other unknown value means the default."""
_MAX_CLAIMS_LENGTH: Final = 8192


def _last_text(raw: object) -> str:
    last = raw[-1] if isinstance(raw, list) and raw else raw
    return last if isinstance(last, str) else ""


REPEATABLE: Final = Wire("string", STRING.schema, _last_text, str)
"""A parameter whose last value counts. Applications add theirs to a configured URL, which may already have one. This
is not for parameters that tie the response to its request, such as ``state``: an injected value would replace them."""


class AuthorizeParams(Name):
    client_id: Annotated[str, Field("ID of the client.")] = ""
    scope: Annotated[str, Field("Scopes, separated by spaces; must include openid.", REPEATABLE)] = ""
    redirect_uri: Annotated[
        str, Field("Where to redirect the user. It must match a registered URI, except for the port of a loopback URI.")
    ] = ""
    response_type: Annotated[str, Field("The type of response; must be code.")] = ""
    response_mode: Annotated[
        str, Field("How the web UI passes the response to the client: query, fragment or form_post.", REPEATABLE)
    ] = ""
    state: Annotated[str, Field("Opaque value that is returned to the client unchanged.")] = ""
    nonce: Annotated[str, Field("Value for the nonce claim in the ID token.")] = ""
    max_age: Annotated[int, Field("Maximum time since the user's login, in seconds.")] = 0
    code_challenge: Annotated[str, Field("PKCE code challenge.")] = ""
    code_challenge_method: Annotated[
        str, Field("How the challenge was computed from the code verifier: plain or S256.")
    ] = "plain"
    request: Annotated[str, Field("Not supported.")] = ""
    request_uri: Annotated[str, Field("Not supported.")] = ""
    registration: Annotated[str, Field("Ignored, because clients are registered in advance.")] = ""
    claims: Annotated[Any, Field(
        "Requirements for the ID token, as JSON: values for sub, or auth_time. An essential acr is rejected. All "
        "other claims are selected by scope.", ANY,
    )] = None  # fmt: skip
    login_hint: Annotated[str, Field("Username that the login page suggests.", REPEATABLE)] = ""
    display: Annotated[str, Field("Preferred layout. The login page adapts to every device.", REPEATABLE)] = ""
    ui_locales: Annotated[str, Field("Preferred languages of the login page, which is in English.", REPEATABLE)] = ""
    claims_locales: Annotated[str, Field("Preferred languages of the claims, which have only one.", REPEATABLE)] = ""
    acr_values: Annotated[str, Field("Preferred authentication classes. ID tokens have no acr claim.", REPEATABLE)] = ""
    prompt: Annotated[str, Field(
        "Required interactions, separated by spaces. With login, the user must log in again. With consent or "
        "select_account, the user sees the account and the scopes, and can continue, use another account, or cancel. "
        "With none, the client receives the error login_required if the user would have to log in.", REPEATABLE,
    )] = ""  # fmt: skip
    id_token_hint: Annotated[str, Field("An ID token of the user who must be logged in.", sensitive=True)] = ""
    login_challenge: Annotated[str, Field(
        "With prompt=login or max_age: the result of sending the same request to authorize/check before the user "
        "logged in. It is valid for ten minutes.",
    )] = ""  # fmt: skip
    confirmed: Annotated[
        bool, Field("With prompt=consent or select_account: whether the user has agreed to use this account.")
    ] = False


class Requirements(NamedTuple):
    """What the client requires of the ID token in the ``claims`` parameter."""

    subjects: list[list[object]]  # the user must be in each list
    needs_auth_time: bool


def parse_claims(request: object) -> Requirements:
    """Parse ``claims``, an object or its JSON text. Raises OAuthError if it is too long or cannot be satisfied.

    The user's own claims are not selected here: the client receives those of its scopes, which section 5.5.1 allows.
    """
    if text := _last_text(request):
        if len(text) > _MAX_CLAIMS_LENGTH:
            raise OAuthError("invalid_request", f"claims must not exceed {_MAX_CLAIMS_LENGTH} characters")
        with suppress(ValueError):
            request = jsontext.loads(text.encode())
    claims = _json_object(_json_object(request).get("id_token"))
    acr = _json_object(claims.get("acr"))
    if acr.get("essential") and (acr.get("values") or acr.get("value")):  # section 5.5.1.1
        raise OAuthError("unmet_authentication_requirements", "the provider does not issue the acr claim")
    return Requirements(_requested_values(claims.get("sub")), "auth_time" in claims)


def _requested_values(claim: object) -> list[list[object]]:
    """Return a list of accepted values for each of the members ``value`` and ``values`` that a claim has."""
    members = {"value": claim} if isinstance(claim, str) else _json_object(claim)
    value, values = members.get("value"), members.get("values")
    accepted = [] if value is None else [[value]]
    return accepted if values is None else [*accepted, values if isinstance(values, list) else [values]]


def _json_object(value: object) -> dict[str, Any]:
    """Return a member of the ``claims`` parameter. Anything other than an object asks for nothing."""
    return value if isinstance(value, dict) else {}
