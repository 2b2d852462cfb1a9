"""Common handling of ACME requests: signature and nonce verification, and problem documents."""

import functools
from collections.abc import Awaitable, Callable
from typing import Annotated, Any, Final, override

from ....common.errors import CaveauError, InvalidRequest
from ....common.records import record_class
from ....framework.engine import Context
from ....framework.formats.jsontext import dumps
from ....framework.messages import Request, Response
from ....framework.params import Field, Params
from ....framework.routes import head, read, update
from ....framework.storage import View
from ..role_fields import ALLOW_ALL, RoleFields
from .config import ALWAYS_REQUIRED, ANY, AcmeSettings, ConfigRoutes
from .jws import Jwk, Message, json_object, public_jwk, thumbprint
from .nonces import Nonces
from .problems import (
    AccountDeactivated,
    AccountDoesNotExist,
    ExternalAccountRequired,
    Missing,
    Problem,
    RateLimitExceeded,
    TooLarge,
    Unauthorized,
)
from .records import VALID, Account

DIRECTORY_PATHS: Final = (
    "acme/",
    "roles/{role}/acme/",
    "issuer/{issuer_ref}/acme/",
    "issuer/{issuer_ref}/roles/{role}/acme/",
)
"""The paths of directories. All other resources are below the same paths."""
_ADMIN_RESOURCES = ("mgmt/", "new-eab")
"""Resources below ``acme/`` that are for administrators, not for ACME clients."""
_MAX_REQUEST_BYTES = 256 << 10  # A request with 100 names and a large key is about 20 KiB.


class DirectoryParams(Params):
    role: Annotated[str, Field("Name of the role that applies.", path=True)] = ""
    issuer_ref: Annotated[str, Field("Name or id of the issuer that signs the certificates.", path=True)] = ""


class SignedParams(DirectoryParams):
    protected: Annotated[str, Field("Protected header of the JWS, in base64url.")] = ""
    payload: Annotated[str, Field("Payload of the JWS, in base64url.")] = ""
    signature: Annotated[str, Field("Signature of the JWS, in base64url.")] = ""


@record_class(frozen=True, slots=True)
class Directory:
    """An ACME directory (RFC 8555 section 7.1.1). Each account and order belongs to one directory.

    ``path`` is relative to the mount, such as ``roles/web/acme/``, and ``base`` is the mount's URL. ``role`` restricts
    what is signed, and ``issuer`` is the ID of the signing issuer.
    """

    path: str
    base: str
    role: RoleFields
    issuer: str
    settings: AcmeSettings

    def url(self, resource: str) -> str:
        return f"{self.base}/{self.path}{resource}"

    @property
    def name(self) -> str:
        return f"{self.path}directory"


@record_class(frozen=True, slots=True)
class SignedRequest:
    """An ACME request whose signature has been verified.

    ``account`` is the signing account, or None if the request embeds its key (``jwk``) instead of a ``kid``.
    """

    storage: View
    directory: Directory
    message: Message
    jwk: Jwk
    account: Account | None

    def load[P: Params](self, params: type[P]) -> P:
        """Parse the JWS payload as ``params``. Raises InvalidRequest if it is invalid."""
        return params.load(json_object(self.message.payload), {})[0]

    @property
    def owner(self) -> Account:
        """The account that signed the request. Raises Problem if the request was signed with a bare key."""
        if self.account is None:
            raise Problem("this request must be signed by an account: use kid instead of jwk")
        return self.account

    def json(self, value: Any, status: int = 200, **headers: str) -> Response:
        """Build a JSON response. Keyword arguments become headers (``retry_after`` is sent as Retry-After)."""
        named = {name.replace("_", "-").title(): text for name, text in headers.items()}
        return Response(status=status, body=dumps(value) + b"\n", headers=named)


Handler = Callable[[Any, SignedRequest, Any], Awaitable[Response]]


class AcmeBase(ConfigRoutes):
    """Base class of the ACME routes."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.nonces = Nonces()

    async def handle_acme_request(
        self, req: Request, p: DirectoryParams, work: Callable[[Directory], Awaitable[Response]]
    ) -> Response:
        """Call ``work`` with the request's ACME directory, and add Replay-Nonce and Link headers to its response.

        An InvalidRequest is raised again as a Problem, whose response also has a fresh nonce.
        """
        settings = await self.acme_settings(req.storage)
        headers = {"Replay-Nonce": self.nonces.issue()}
        try:
            if not settings.enabled:
                raise Missing("ACME is turned off here; an administrator can enable it in config/acme of this mount")
            directory = await self._resolve_directory(req, p, settings)
            headers["Link"] = f'<{directory.url("directory")}>;rel="index"'
            response = await work(directory)
        except InvalidRequest as error:
            problem = error if isinstance(error, Problem) else Problem(str(error))
            problem.set_response(headers)
            raise problem from None
        if "Link" in response.headers:
            headers["Link"] = f"{response.headers['Link']}, {headers['Link']}"
        response.headers = {**response.headers, **headers}
        return response

    @override
    def refusal(self, path: str, error: CaveauError) -> Response | None:
        """Format a rate limit error as an ACME problem document. Returns None unless ``path`` is for ACME clients."""
        _, acme, resource = f"/{path}".partition("/acme/")
        if not acme or resource.startswith(_ADMIN_RESOURCES):
            return None
        problem = RateLimitExceeded(str(error))
        problem.set_response({})
        response: Response = problem.response
        return response

    async def _resolve_directory(self, req: Request, p: DirectoryParams, settings: AcmeSettings) -> Directory:
        """Resolve the directory, role and issuer from the request path. Raises Problem if they are missing or not
        allowed.
        """
        name = p.role or settings.default_role
        if name is None:
            raise Unauthorized("the ACME configuration forbids directories without a role")
        role = await self.role(req.storage, name) if name else ALLOW_ALL
        if role is None:
            raise Problem("role does not exist")
        if name and not {name, ANY} & {*settings.allowed_roles}:
            raise Unauthorized("the ACME configuration does not allow this role")
        authorities = await self.authorities(req.storage)
        issuer = authorities.issuer(p.issuer_ref or role.issuer_ref)
        if issuer is None:
            raise Problem("issuer does not exist")
        if ANY not in settings.allowed_issuers and issuer not in map(authorities.issuer, settings.allowed_issuers):
            raise Unauthorized("the ACME configuration does not allow this issuer")
        path = req.path[: req.path.rindex("acme/") + len("acme/")]
        if not (base := (await self.cluster(req.storage)).path):
            raise Problem("clients cannot reach this mount: config/cluster has no path")
        return Directory(path, base, role, issuer.id, settings)

    async def verify_request(self, req: Request, p: SignedParams, directory: Directory) -> SignedRequest:
        """Verify the request's JWS signature, URL, nonce and account status. Raises Problem if a check fails."""
        if len(req.body) > _MAX_REQUEST_BYTES:
            raise TooLarge(f"the request must be at most {_MAX_REQUEST_BYTES >> 10} KiB")
        message = Message.parse(json_object(req.body) if req.body else req.data)
        protected = message.protected
        if ("jwk" in protected) == ("kid" in protected):
            raise Problem("the protected header must contain exactly one of jwk and kid")
        if protected.get("url") != f"{directory.base}/{req.path}":
            raise Unauthorized(f"the request was signed for a URL other than {directory.base}/{req.path}")
        if "kid" in protected:
            account: Account | None = await self._require_account(req.storage, directory, protected["kid"])
        else:
            account = None
        jwk = public_jwk(protected["jwk"]) if account is None else account.jwk
        message.verify(jwk)
        self.nonces.consume(protected.get("nonce"), req.id)
        owner = account or await self.find_account_by_key(req.storage, directory, jwk)
        if owner is not None and owner.status != VALID:
            raise AccountDeactivated(f"the account is {owner.status}")
        if account is not None and account.binding is None and directory.settings.eab_policy == ALWAYS_REQUIRED:
            raise ExternalAccountRequired("the account has no external account binding; register it again with one")
        return SignedRequest(req.storage, directory, message, jwk, account)

    async def _require_account(self, storage: View, directory: Directory, kid: object) -> Account:
        """Return the account with the URL ``kid``; raises AccountDoesNotExist."""
        url_prefix = directory.url("account/")
        id_ = kid.removeprefix(url_prefix) if isinstance(kid, str) and kid.startswith(url_prefix) else ""
        account = await Account.find(storage, id_) if id_ and "/" not in id_ else None
        if account is None or account.directory != directory.path:
            raise AccountDoesNotExist(
                "the account does not exist in this directory, and may have been removed: the client "
                "must register again. For certbot and lego, remove their accounts directory and request "
                "the certificate again"
            )
        return account

    async def find_account_by_key(self, storage: View, directory: Directory, jwk: Jwk) -> Account | None:
        """Return the account with this key in the directory, if there is one."""
        raw = await storage.get(account_index_key(directory.path, jwk))
        return None if raw is None else await Account.find(storage, raw.decode())


def account_index_key(directory: str, jwk: Jwk) -> str:
    """Return the storage key for the id of the account that uses ``jwk`` in ``directory``."""
    return f"acme/keys/{thumbprint(jwk)}/{directory}account"


def signed_route(
    template: str, *, not_in_vault: bool = False
) -> Callable[[Handler], Callable[..., Awaitable[Response]]]:
    """Return a decorator that registers ``async (self, call, p)`` for signed POSTs to ``template`` in every
    directory.
    """

    def decorate(handler: Handler) -> Callable[..., Awaitable[Response]]:
        @functools.wraps(handler)
        async def wrapper(self: AcmeBase, req: Request, p: Any) -> Response:
            async def work(directory: Directory) -> Response:
                return await handler(self, await self.verify_request(req, p, directory), p)

            return await self.handle_acme_request(req, p, work)

        for prefix in DIRECTORY_PATHS:
            wrapper = update(prefix + template, auth=False, not_in_vault=not_in_vault)(wrapper)
        return wrapper

    return decorate


def public_route(
    template: str, *, also_head: bool = False, hidden: bool = False, not_in_vault: bool = False
) -> Callable[[Any], Any]:
    """Return a decorator that registers ``async (self, directory, req, p)`` for unsigned GETs in every directory.

    The route is marked ``writes`` so that the active node handles it: only that node accepts its own nonces.
    """

    def decorate(handler: Callable[[Any, Directory, Request, Any], Awaitable[Response]]) -> Any:
        @functools.wraps(handler)
        async def wrapper(self: AcmeBase, req: Request, p: Any) -> Response:
            return await self.handle_acme_request(req, p, lambda directory: handler(self, directory, req, p))

        for prefix in DIRECTORY_PATHS:
            declare = read(prefix + template, auth=False, writes=True, hidden=hidden, not_in_vault=not_in_vault)
            wrapper = declare(wrapper)
            if also_head:
                wrapper = head(prefix + template, auth=False, writes=True, hidden=True)(wrapper)
        return wrapper

    return decorate


def not_found_problem(kind: str) -> Missing:
    """Return the 404 problem for a resource that does not exist or belongs to another account."""
    return Missing(f"there is no such {kind}, or it belongs to another account")
