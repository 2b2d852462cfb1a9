"""GitHub token logins, against a local mock of the documented GitHub API."""

import pytest
from caveau.common.errors import InvalidRequest, LoginRefused, PermissionDenied
from caveau.tests.server.harness import Server
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json

MOUNT = "auth/github/"
HOUSE, OTHER = {"id": 7, "login": "house"}, {"id": 8, "login": "other"}


class Github:
    """A mock of the GitHub API. ``users`` maps each token to the user's name, organizations and teams."""

    def __init__(self) -> None:
        self.users = {
            "ghp_ann": ("Ann", [HOUSE, OTHER], [("Core Team", "core-team", HOUSE), ("ops", "ops", OTHER)]),
            "ghp_bob": ("bob", [OTHER], []),
            "ghp_many": ("many", [HOUSE], [(f"t{n}", f"t{n}", HOUSE) for n in range(130)]),
        }
        self.page_size, self.sends_links = 100, True
        self.limited = False  # whether the hourly rate limit is exhausted
        self.throttled_requests = 0  # number of upcoming requests that hit the secondary rate limit
        self.elsewhere = None  # the response of a server that is not GitHub
        self.request_log = []  # paths with their queries

    def handle(self, request, body):
        self.request_log.append(request.path)
        path, _, query = request.path.partition("?")
        if path.startswith("/elsewhere/"):
            return self.elsewhere
        if path == "/orgs/house":
            return HOUSE
        if not request.headers.get("User-Agent"):
            raise ErrorResponse(403, {"message": "Request forbidden by administrative rules"})
        if self.limited:
            raise ErrorResponse(403, {"message": "API rate limit exceeded"}, {"X-RateLimit-Remaining": "0"})
        if self.throttled_requests:
            self.throttled_requests -= 1
            raise ErrorResponse(403, {"message": "You have exceeded a secondary rate limit"}, {"Retry-After": "1"})
        user = self.users.get(request.headers.get("Authorization", "").removeprefix("Bearer "))
        if user is None:
            raise ErrorResponse(401, {"message": "Bad credentials"})
        page = int(dict(pair.split("=") for pair in query.split("&") if pair).get("page", 1))
        entries = {
            "/user/orgs": user[1],
            "/user/teams": [{"name": name, "slug": slug, "organization": org} for name, slug, org in user[2]],
        }
        if path == "/user":
            return {"login": user[0]}
        if self.sends_links and len(entries[path]) > self.page_size * page:
            request.link = f'<https://github.invalid{path}?per_page=100&page={page + 1}>; rel="next"'
        return entries[path][self.page_size * (page - 1) : self.page_size * page]


@pytest.fixture
def github():
    mock = Github()
    with serve_json(mock.handle) as address:
        mock.address = f"http://{address}"
        yield mock


@pytest.fixture
async def server(github):
    server = await Server().start()
    await server.call("update", "sys/auth/github", {"type": "github"})
    await server.call("update", MOUNT + "config", {"organization": "house", "base_url": github.address})
    yield server
    await server.seal()


async def login(server, token="ghp_ann"):
    return (await server.call("update", MOUNT + "login", {"token": token}, token="")).auth


async def test_policies_come_from_the_user_and_their_teams(server):
    assert (await server.call("read", MOUNT + "map/teams")).data == {}
    for path, policies in (("teams/core-team", "core,x"), ("teams/ops", "no"), ("users/ANN", "mine"),
                           ("teams/default", "all")):  # fmt: skip
        await server.call("update", f"{MOUNT}map/{path}", {"value": policies})
    auth = await login(server)
    assert auth["token_policies"] == ("all", "core", "default", "mine", "x")
    assert auth["metadata"] == {"username": "Ann", "org": "house"}
    assert (await server.call("read", MOUNT + "map/teams/core-team")).data == {"key": "core-team", "value": "core,x"}
    for op in ("list", "read"):
        assert (await server.call(op, MOUNT + "map/teams")).data == {"keys": ["core-team", "default", "ops"]}


@pytest.mark.parametrize("kind", ["users", "teams"])
async def test_a_mapping_is_read_as_it_was_written(server, kind):
    """Without policies, Terraform sends and expects no value, and hvac an empty one."""
    for value in ({"value": "a,b"}, {}, {"value": ""}):
        await server.call("update", f"{MOUNT}map/{kind}/Ann", value)
        data = (await server.call("read", f"{MOUNT}map/{kind}/Ann")).data
        assert data == {"key": "Ann"} | value
        assert (await server.call("list", f"{MOUNT}map/{kind}")).data == {"keys": ["ann"]}
    assert not set((await login(server))["token_policies"]) & {"a", "b"}


async def test_a_deleted_mapping_returns_an_empty_response(server):
    """Terraform's provider crashes if it gets a 404 for a user or team that it has created."""
    for path in ("map/users/ann", "map/teams/ops"):
        await server.call("update", MOUNT + path, {"value": "mine"})
        await server.call("delete", MOUNT + path)
        assert (await server.call("read", MOUNT + path)).data == {}


@pytest.mark.parametrize("name", ["Core Team", "core-team"])
async def test_external_groups_by_name_and_slug(server, name):
    group = (await server.call("update", "identity/group", {"type": "external", "policies": "external"})).data["id"]
    accessor = (await server.call("read", "sys/auth")).data["github/"]["accessor"]
    alias = {"name": name, "mount_accessor": accessor, "canonical_id": group}
    await server.call("update", "identity/group-alias", alias)
    assert (await login(server))["identity_policies"] == ("external",)


async def test_the_first_page_is_requested_without_a_page_number(server, github):
    github.request_log.clear()
    await login(server)
    assert github.request_log == ["/user", "/user/orgs?per_page=100", "/user/teams?per_page=100"]


async def test_users_with_many_teams(server):
    await server.call("update", MOUNT + "map/teams/t129", {"value": "last"})
    assert "last" in (await login(server, "ghp_many"))["token_policies"]


@pytest.mark.parametrize(("token", "reason"), [
    ("ghp_bob", "bob is not a member of house"), ("ghp_nobody", "GitHub returned 401: Bad credentials"),
])  # fmt: skip
async def test_non_members_and_invalid_tokens_are_denied(server, caplog, token, reason):
    with pytest.raises(PermissionDenied, match=r"^permission denied$"):
        await login(server, token)
    assert reason in caplog.text
    for text in ("", "a b", "x\r\nX-A: b"):
        with pytest.raises(InvalidRequest, match="missing token"):
            await login(server, text)


async def test_an_outage_returns_500_instead_of_denying_the_user(server, github, caplog):
    github.limited = True
    github.request_log.clear()
    with pytest.raises(InvalidRequest, match="GitHub cannot be reached") as caught:
        await login(server)
    assert caught.value.status == 500  # so that clients retry
    assert "API rate limit exceeded" in caplog.text
    assert github.request_log == ["/user"]  # GitHub bans clients that retry too early
    github.limited, github.throttled_requests = False, 1
    await login(server)


async def test_a_renewal_queries_github_again(server, github):
    await server.call("update", MOUNT + "map/teams/default", {"value": "Everyone"})
    token = (await login(server))["client_token"]
    await server.call("update", "auth/token/renew-self", token=token)
    await server.call("update", MOUNT + "map/users/ann", {"value": "more"})
    with pytest.raises(InvalidRequest, match="policies do not match"):
        await server.call("update", "auth/token/renew-self", token=token)


async def test_another_server_has_another_id_for_the_organization(server, github):
    github.elsewhere = {"id": 9}
    await server.call("update", MOUNT + "config", {"base_url": f"{github.address}/elsewhere"})
    assert (await server.call("read", MOUNT + "config")).data["organization_id"] == 9


@pytest.mark.parametrize("response", [{}, [], None, {"id": "x", "login": "ann"}])
async def test_a_server_that_is_not_github(server, github, caplog, response):
    github.elsewhere, url = response, {"base_url": f"{github.address}/elsewhere"}
    with pytest.raises(InvalidRequest, match="check base_url"):
        await server.call("update", MOUNT + "config", url)
    await server.call("update", MOUNT + "config", url | {"organization_id": 7})
    with pytest.raises(PermissionDenied):
        await login(server)
    assert "check base_url" in caplog.text


async def test_invalid_configurations_are_rejected(server, github):
    for values, problem in (({"organization": ""}, "organization is a required"), ({"base_url": "x"}, "not a URL"),
                            ({"organization": "none"}, "cannot be looked up")):  # fmt: skip
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", MOUNT + "config", values)


@pytest.mark.parametrize(("page_size", "sends_links"), [(30, True), (100, False)])
async def test_teams_on_the_last_page_count(server, github, monkeypatch, page_size, sends_links):
    monkeypatch.setattr(github, "page_size", page_size)
    monkeypatch.setattr(github, "sends_links", sends_links)
    await server.call("update", MOUNT + "map/teams/t129", {"value": "last"})
    assert "last" in (await login(server, "ghp_many"))["token_policies"]


async def test_the_user_default_is_not_everyone(server):
    advice = {"X-Caveau-Advice": "true"}
    response = await server.call("update", MOUNT + "map/users/Default", {"value": "all"}, headers=advice)
    assert any("map/teams/default" in warning for warning in response.warnings)
    assert "all" not in (await login(server))["token_policies"]


@pytest.mark.parametrize(("token", "reason"), [("github_pat_ann", "use a classic token"), ("ghp_out", "not a member")])
async def test_the_reason_for_an_empty_list_of_organizations(server, github, monkeypatch, token, reason):
    monkeypatch.setitem(github.users, token, ("Ann", [], []))
    with pytest.raises(LoginRefused) as denied:
        await login(server, token)
    assert reason in denied.value.reason
