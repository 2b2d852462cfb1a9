"""The ``github`` auth method: members of one organization log in with a personal access token from GitHub.

``map/users/NAME`` and ``map/teams/NAME`` store the policies of users and teams.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import field, replace
from typing import Annotated, Any, override
from urllib.parse import quote, urlsplit

import orjson

from ..common.errors import InvalidRequest, LoginRefused, ServiceUnreachable, UnsupportedPath
from ..common.records import record_class
from ..framework import Auth, Context, Field, Params, Request, Response, delete, list_, read, update
from ..framework.clients.http_client import HttpClient, TransportError
from ..framework.clients.retries import Retries
from ..framework.listing import list_response
from ..framework.messages import Advice
from ..framework.params import PageParams
from ..framework.token_params import TokenParams
from ..framework.toolkit.stored_config import KEY, ReadableConfig, check_url
from ..framework.wire import ANY_CASE
from .roles import StoredRole

_DEFAULT_API_URL = "https://api.github.com/"
_PAGE_SIZE, _MAX_PAGES = 100, 20
_MAX_RESPONSE_BYTES = 4 << 20
_DEFAULT_TEAM = "default"  # Every user gets the policies of this team.
DEFAULT_USER_WARNING = (
    "map/users/default applies only to the GitHub user named default, although Vault applies it to everyone. To give "
    "policies to all members, write them to map/teams/default."
)
_FINE_GRAINED_PREFIX = "github_pat_"
_TOKEN = re.compile(r"[\w.\-]{1,512}", re.ASCII)


class _Retries(Retries):
    """Retry policy for GitHub, which returns 403 as well as 429 when it rate limits a client.

    GitHub may ban clients that retry before ``Retry-After``, or within a minute if that header is absent
    (docs.github.com/rest/using-the-rest-api/rate-limits-for-the-rest-api).
    """

    @override
    def is_temporary(self, status: int, body: bytes) -> bool:
        return status in (403, 429) and b"rate limit" in body

    @override
    def next_delay(self, status: int, retry_after: str = "", body: bytes = b"") -> float | None:
        return super().next_delay(status, retry_after, body) if retry_after else None


class MapPage(PageParams):
    kind: Annotated[str, Field("teams or users.")]


class MapName(Params):
    kind: Annotated[str, Field("teams or users.")]
    key: Annotated[str, Field("Name of the team or user; not case-sensitive.", ANY_CASE)]

    @property
    def storage_key(self) -> str:
        """The storage key of the team's or user's policies."""
        return _map_key(self.kind, self.key)


class MapParams(MapName):
    value: Annotated[list[str], Field("Policies.", response_type="string", names_policy="acl")] = field(
        default_factory=list
    )


class LoginParams(Params):
    token: Annotated[str, Field("Personal access token.", sensitive=True)] = ""


@record_class(frozen=True, slots=True)
class Config(StoredRole):
    """The stored configuration."""

    organization: Annotated[str, Field("Name of the organization that users must belong to.", form_required=True)] = ""
    organization_id: Annotated[int, Field("ID of the organization. If omitted, it is looked up in GitHub.")] = 0
    base_url: Annotated[str, Field("URL of the API of a GitHub Enterprise Server.")] = ""

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is missing or invalid."""
        if not self.organization:
            raise InvalidRequest("organization is a required parameter")
        if self.base_url:
            check_url("base_url", self.base_url)


class ConfigParams(TokenParams, fields_of=Config, old=("bound_cidrs", "max_ttl", "policies", "ttl")):
    pass


class Github(ReadableConfig[Config]):
    """Log in with a personal access token from GitHub, as a member of an organization."""

    record = Config

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._client = HttpClient()

    @override
    async def cleanup(self) -> None:
        await self._client.close()

    @update("config", external=True)
    async def write_config(self, req: Request, p: ConfigParams) -> None:
        """Configure the organization whose members may log in. Settings that are omitted keep their values."""
        config = (await self.config(req.storage) or Config()).changed(p, req.data)
        changed = {"organization", "base_url"} & p.given  # The ID is specific to the organization and the server.
        if not config.organization_id or (changed and "organization_id" not in p.given):
            try:
                config = await self._resolve_organization_id(config)
            except (LoginRefused, ServiceUnreachable) as error:
                raise InvalidRequest(
                    f"organization_id cannot be looked up, so set it yourself: {error.reason}"
                ) from None
        req.storage.put(KEY, config.dump())

    @list_("map/{kind}")
    async def list_map(self, req: Request, p: MapPage) -> dict[str, Any]:
        """List the teams or users that have policies."""
        return await list_response(req, _map_prefix(p.kind), p)

    @read("map/{kind}")
    async def read_names(self, req: Request, p: MapPage) -> dict[str, Any]:
        """List the teams or users that have policies, like LIST. Returns an empty object if there are none."""
        names = await req.storage.list(_map_prefix(p.kind), p.after, max(p.limit, 0))
        return {"keys": names} if names else {}

    @read("map/{kind}/{key}")
    async def read_map(self, req: Request, p: MapName) -> dict[str, Any]:
        """Read the policies of a team or user. Returns an empty object if there are none."""
        raw = await req.storage.get(p.storage_key)
        # Vault does not return 404 here either, and the Terraform provider crashes on one. The provider would also
        # replace the user on every run if the name were not returned in the case it requested.
        if raw is None:
            return {}
        policies = orjson.loads(raw)
        return {"key": p.key} | ({} if policies == [] else {"value": ",".join(policies)})

    @update("map/{kind}/{key}")
    async def write_map(self, req: Request, p: MapParams) -> Response | None:
        """Set the policies of a team or user. The team "default" applies to every member."""
        req.storage.put(p.storage_key, encode_policies(p.value if "value" in p.given else None))
        return Response(warnings=[Advice(DEFAULT_USER_WARNING)]) if p.storage_key == "users/default" else None

    @delete("map/{kind}/{key}", loses="nothing")
    async def delete_map(self, req: Request, p: MapName) -> None:
        """Delete the policies of a team or user. Existing tokens keep them until they expire."""
        req.storage.delete(p.storage_key)

    @update("login", auth=False)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in."""
        if not _TOKEN.fullmatch(p.token.strip()):
            raise InvalidRequest("missing token")
        return Response(auth=await self._authenticate(req, p.token.strip()))

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Authenticate again with the GitHub token from the login, and return the new result for the renewal. Raises
        InvalidRequest if the user's policies have changed.
        """
        current = await self._authenticate(req, auth.internal["token"])
        names = {name.lower() for name in current.policies}  # Tokens store policy names in lowercase.
        if names - {"default"} != set(auth.policies) - {"default"}:
            raise InvalidRequest("policies do not match")
        return current

    async def _authenticate(self, req: Request, token: str) -> Auth:
        """Authenticate a personal access token with GitHub, and return the ``Auth`` with the user's mapped policies.

        Raises LoginRefused if the login is denied, and InvalidRequest if the auth method is not configured.
        """
        config = await self.config(req.storage)
        if config is None:
            raise InvalidRequest("configuration has not been set")
        if not config.settings.allows(req.remote_address):
            raise LoginRefused("the configuration does not allow logins from this address")
        if not config.organization_id:  # Old versions of Vault did not store it.
            config = await self._resolve_organization_id(config)
        with _reject_malformed_response():
            user = str((await self._get_json(config, "user", token))["login"])
            if not any(
                item["id"] == config.organization_id for item in await self._get_all_pages(config, "user/orgs", token)
            ):
                if token.startswith(_FINE_GRAINED_PREFIX):
                    raise LoginRefused(
                        f"GitHub lists no organizations for the fine-grained token of {user}: use a classic token with "
                        "the scope read:org"
                    )
                raise LoginRefused(f"{user} is not a member of {config.organization}")
            teams = [
                item
                for item in await self._get_all_pages(config, "user/teams", token)
                if item["organization"]["id"] == config.organization_id
            ]
            groups = {str(item[name]) for item in teams for name in ("name", "slug")}
        policies = set(config.settings.token_policies)
        for key in {*(_map_key("teams", name) for name in (_DEFAULT_TEAM, *groups)), _map_key("users", user)}:
            policies.update(orjson.loads(await req.storage.get(key) or b"[]"))
        auth = config.settings.auth(
            req.remote_address, display_name=user, meta={"username": user, "org": config.organization},
            alias_name=user, internal={"token": token},
        )  # fmt: skip
        return replace(auth, policies=sorted(policies), group_aliases=sorted(groups))

    async def _resolve_organization_id(self, config: Config) -> Config:
        """Look up the organization ID and return the configuration with it set.

        Raises LoginRefused or ServiceUnreachable if the lookup fails.
        """
        with _reject_malformed_response():
            organization = await self._get_json(config, f"orgs/{quote(config.organization, safe='')}", "")
            return replace(config, organization_id=int(organization["id"]))

    async def _get_all_pages(self, config: Config, path: str, token: str) -> list[Any]:
        """Fetch all pages of a list. Raises LoginRefused or ServiceUnreachable on failure."""
        items: list[Any] = []
        query = f"per_page={_PAGE_SIZE}"  # Vault omits the number of the first page, and mocks expect that.
        for page in range(1, _MAX_PAGES + 1):
            entries, links = await self._get(config, f"{path}?{query}", token)
            items += entries
            if "next" in links:
                query = urlsplit(links["next"]).query  # The token is sent only to base_url, whatever the link's host.
            elif not links and len(entries) >= _PAGE_SIZE:  # A proxy may have removed the header.
                query = f"per_page={_PAGE_SIZE}&page={page + 1}"
            else:
                break
        return items

    async def _get_json(self, config: Config, path: str, token: str) -> Any:
        body, _ = await self._get(config, path, token)
        return body

    async def _get(self, config: Config, path: str, token: str) -> tuple[Any, Mapping[str, str]]:
        """Send a GET request to GitHub, and return the decoded JSON and the URLs of the ``Link`` header.

        Raises ServiceUnreachable for temporary failures, and LoginRefused for other error responses.
        """
        headers = {"Accept": "application/vnd.github+json"}
        if token:
            headers["Authorization"] = f"Bearer {token}"
        try:
            response = await self._client.request(
                "GET",
                f"{(config.base_url or _DEFAULT_API_URL).rstrip('/')}/{path}",
                headers=headers,
                max_body_bytes=_MAX_RESPONSE_BYTES,
                retries=_Retries,
            )
            body = orjson.loads(response.body)
        except TransportError as error:
            raise ServiceUnreachable("GitHub", f"GitHub cannot be reached: {error}") from None
        except orjson.JSONDecodeError:
            raise ServiceUnreachable("GitHub", "GitHub did not respond with JSON") from None
        if response.status != 200:
            reason = body.get("message") if isinstance(body, dict) else ""
            problem = f"GitHub returned {response.status}: {reason or 'no reason given'}"
            if response.status >= 500 or _Retries(0).is_temporary(response.status, response.body):
                raise ServiceUnreachable("GitHub", problem)
            raise LoginRefused(problem)
        return body, response.links()


@contextmanager
def _reject_malformed_response() -> Iterator[None]:
    """Convert errors from reading a malformed GitHub response into LoginRefused."""
    try:
        yield
    except KeyError, TypeError, ValueError:
        raise LoginRefused("unexpected response from the GitHub API: check base_url") from None


def _map_prefix(kind: str) -> str:
    """Return the storage prefix of the policy mappings for ``kind``. Raises UnsupportedPath unless it is ``teams`` or
    ``users``.
    """
    if kind not in ("teams", "users"):
        raise UnsupportedPath
    return f"{kind}/"


def encode_policies(policies: Sequence[str] | None) -> bytes:
    """Return the stored form of a team's or user's policies. None means that the request had no ``value``.

    As in Vault, a read returns ``value`` only if it was written: hvac sends and expects an empty one, while Terraform
    omits it and would parse an empty one as a policy without a name. An empty value is stored as an empty string,
    which every release reads as no policies.
    """
    return orjson.dumps([] if policies is None else policies or "")


def _map_key(kind: str, name: str) -> str:
    return _map_prefix(kind) + name.lower()
