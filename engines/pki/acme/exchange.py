"""How requests of ACME clients are checked and answered: signatures, nonces and problem documents."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from typing import Annotated, Any, Final, TypeVar

from ....framework.engine import Context
from ....framework.errors import CaveauError, InvalidRequest
from ....framework.jsontext import dumps
from ....framework.messages import Request, Response
from ....framework.params import Field, Params
from ....framework.records import dataclass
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

PLACES: Final = ("acme/", "roles/{role}/acme/", "issuer/{issuer_ref}/acme/", "issuer/{issuer_ref}/roles/{role}/acme/")
"""The paths of directories. All other resources are below the same paths."""
_FOR_ADMINISTRATORS = ("mgmt/", "new-eab")
"""Resources below ``acme/`` that are not for clients of ACME."""
_LONGEST = 256 << 10  # bytes of a request; one with 100 names and a large key has 20 KiB

P = TypeVar("P", bound=Params)


class Place(Params):
    role: Annotated[str, Field("Name of the role that applies.", path=True)] = ""
    issuer_ref: Annotated[str, Field("Name or id of the issuer that signs the certificates.", path=True)] = ""


class Signed(Place):
    protected: Annotated[str, Field("Protected header of the JWS, in base64url.")] = ""
    payload: Annotated[str, Field("Payload of the JWS, in base64url.")] = ""
    signature: Annotated[str, Field("Signature of the JWS, in base64url.")] = ""


@dataclass(frozen=True, slots=True)
class Directory:
    """A directory (RFC 8555 section 7.1.1). Accounts and orders belong to one of them.

    ``path``: below the mount, such as ``roles/web/acme/``; ``base``: URL of the mount; ``role``: limits what is signed;
    ``issuer``: id of the issuer that signs.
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


@dataclass(frozen=True, slots=True)
class Call:
    """A request with a valid signature. ``account``: who signed it; None if the request contains its key, ``jwk``."""

    storage: View
    directory: Directory
    message: Message
    jwk: Jwk
    account: Account | None

    def load(self, params: type[P]) -> P:
        """Return the fields of the payload; raises InvalidRequest."""
        return params.load(json_object(self.message.payload), {})[0]

    @property
    def owner(self) -> Account:
        """The account that signed the request; raises Problem."""
        if self.account is None:
            raise Problem("this request has to be signed by an account: kid instead of jwk")
        return self.account

    def json(self, value: Any, status: int = 200, **headers: str) -> Response:
        """Return a JSON response. ``headers``: names in lower case with underscores."""
        named = {name.replace("_", "-").title(): text for name, text in headers.items()}
        return Response(status=status, body=dumps(value) + b"\n", headers=named)


Handler = Callable[[Any, Call, Any], Awaitable[Response]]


class Exchange(ConfigRoutes):
    """Base class of the ACME routes."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.nonces = Nonces()

    async def answer(self, req: Request, p: Place, work: Callable[[Directory], Awaitable[Response]]) -> Response:
        """Return the response of ``work``, or raise its problem. Both contain a nonce for the next request."""
        settings = await self.acme_settings(req.storage)
        headers = {"Replay-Nonce": self.nonces.issue()}
        try:
            if not settings.enabled:
                raise Missing("ACME is turned off here; an administrator can enable it in config/acme of this mount")
            directory = await self._directory(req, p, settings)
            headers["Link"] = f'<{directory.url("directory")}>;rel="index"'
            response = await work(directory)
        except InvalidRequest as error:
            problem = error if isinstance(error, Problem) else Problem(str(error))
            problem.answer_with(headers)
            raise problem from None
        if "Link" in response.headers:
            headers["Link"] = f"{response.headers['Link']}, {headers['Link']}"
        response.headers = {**response.headers, **headers}
        return response

    def refusal(self, path: str, error: CaveauError) -> Response | None:
        _, acme, resource = f"/{path}".partition("/acme/")
        if not acme or resource.startswith(_FOR_ADMINISTRATORS):
            return None
        problem = RateLimitExceeded(str(error))
        problem.answer_with({})
        return problem.response

    async def _directory(self, req: Request, p: Place, settings: AcmeSettings) -> Directory:
        """Return the directory of a request; raises Problem."""
        name = p.role or settings.default_role
        if name is None:
            raise Unauthorized("the settings of ACME forbid directories without a role")
        role = await self.role(req.storage, name) if name else ALLOW_ALL
        if role is None:
            raise Problem("role does not exist")
        if name and not {name, ANY} & {*settings.allowed_roles}:
            raise Unauthorized("the settings of ACME do not allow this role")
        authorities = await self.authorities(req.storage)
        issuer = authorities.issuer(p.issuer_ref or role.issuer_ref)
        if issuer is None:
            raise Problem("issuer does not exist")
        if ANY not in settings.allowed_issuers and issuer not in map(authorities.issuer, settings.allowed_issuers):
            raise Unauthorized("the settings of ACME do not allow this issuer")
        path = req.path[: req.path.rindex("acme/") + len("acme/")]
        if not (base := (await self.cluster(req.storage)).path):
            raise Problem("clients cannot reach this mount: config/cluster has no path")
        return Directory(path, base, role, issuer.id, settings)

    async def verified(self, req: Request, p: Signed, directory: Directory) -> Call:
        """Return the request if it was signed for this URL and is not a replay; raises Problem."""
        if len(req.body) > _LONGEST:
            raise TooLarge(f"a request has at most {_LONGEST >> 10} KiB")
        message = Message.parse(json_object(req.body) if req.body else req.data)
        protected = message.protected
        if ("jwk" in protected) == ("kid" in protected):
            raise Problem("the protected header has either jwk or kid")
        if protected.get("url") != f"{directory.base}/{req.path}":
            raise Unauthorized(f"the request was signed for another URL than {directory.base}/{req.path}")
        if "kid" in protected:
            account: Account | None = await self._account(req.storage, directory, protected["kid"])
        else:
            account = None
        jwk = public_jwk(protected["jwk"]) if account is None else account.jwk
        message.verify(jwk)
        self.nonces.spend(protected.get("nonce"), req.id)
        owner = account or await self.account_of(req.storage, directory, jwk)
        if owner is not None and owner.status != VALID:
            raise AccountDeactivated(f"the account is {owner.status}")
        if account is not None and account.binding is None and directory.settings.eab_policy == ALWAYS_REQUIRED:
            raise ExternalAccountRequired("the account has no external account binding; register it again with one")
        return Call(req.storage, directory, message, jwk, account)

    async def _account(self, storage: View, directory: Directory, kid: object) -> Account:
        """Return the account with the URL ``kid``; raises AccountDoesNotExist."""
        start = directory.url("account/")
        id_ = kid.removeprefix(start) if isinstance(kid, str) and kid.startswith(start) else ""
        account = await Account.find(storage, id_) if id_ and "/" not in id_ else None
        if account is None or account.directory != directory.path:
            raise AccountDoesNotExist(
                "this directory does not have the account, perhaps no longer: the client has to register again. For "
                "certbot and lego, remove their folder accounts, and get the certificate again"
            )
        return account

    async def account_of(self, storage: View, directory: Directory, jwk: Jwk) -> Account | None:
        """Return the account with this key in the directory, if there is one."""
        raw = await storage.get(key_place(directory.path, jwk))
        return None if raw is None else await Account.find(storage, raw.decode())


def key_place(directory: str, jwk: Jwk) -> str:
    """Return the storage key for the id of the account that uses ``jwk`` in ``directory``."""
    return f"acme/keys/{thumbprint(jwk)}/{directory}account"


def resource(template: str) -> Callable[[Handler], Callable[..., Awaitable[Response]]]:
    """Declare the handler of signed requests to ``template`` in every directory: ``async (self, call, p)``."""

    def mark(handler: Handler) -> Callable[..., Awaitable[Response]]:
        @functools.wraps(handler)
        async def answer(self: Exchange, req: Request, p: Any) -> Response:
            async def work(directory: Directory) -> Response:
                return await handler(self, await self.verified(req, p, directory), p)

            return await self.answer(req, p, work)

        for place in PLACES:
            answer = update(place + template, auth=False)(answer)
        return answer

    return mark


def public(template: str, *, also_head: bool = False, hidden: bool = False) -> Callable[[Any], Any]:
    """Declare the handler of GET and HEAD in every directory: ``async (self, directory, req, p)``.

    It is marked ``writes``, so that the active node answers: only that node accepts its nonces.
    """

    def mark(handler: Callable[[Any, Directory, Request, Any], Awaitable[Response]]) -> Any:
        @functools.wraps(handler)
        async def answer(self: Exchange, req: Request, p: Any) -> Response:
            return await self.answer(req, p, lambda directory: handler(self, directory, req, p))

        for place in PLACES:
            answer = read(place + template, auth=False, writes=True, hidden=hidden)(answer)
            if also_head:
                answer = head(place + template, auth=False, writes=True, hidden=True)(answer)
        return answer

    return mark


def missing(what: str) -> Missing:
    return Missing(f"there is no such {what}, or it is another account's")
