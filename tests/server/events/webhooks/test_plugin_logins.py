"""A token from a plugin's auth method can own a webhook."""

from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.released import python
from caveau.tests.support.webhooks import receives, watch

PLUGINS = '''
from caveau.auth.sdk import Request, Response, RoleName, StoredRole, StoredRoles, TokenParams, update

class BadgeParams(RoleName, TokenParams, fields_of=StoredRole): ...

class NoRole(StoredRoles[StoredRole]):
    """Log in with a badge."""

    stored = StoredRole

    @update("role/{name}", exists="role_exists")
    async def write_role(self, req: Request, p: BadgeParams) -> None:
        """Write a badge."""
        await self.upsert_role(req, p)

    @update("login", auth=False)
    async def login(self, req: Request, p: RoleName) -> Response:
        """Log in."""
        role = await self.get_role(req.storage, p.name)
        return Response(auth=role.settings.auth(req.remote_address, alias_name="ann", internal={"badge": p.name}))

class OwnAccounts(NoRole):
    """Log in with a personal badge."""

    def login_account(self, internal):
        return "ann", internal["badge"]

    async def has_account(self, storage, account):
        return await self.get_role(storage, account[1]) is not None
'''


def test_the_login_of_a_plugin_creates_a_webhook(webhook_settings, tmp_path):
    (tmp_path / "badges.py").write_text(PLUGINS)
    (metadata := tmp_path / "badges-1.dist-info").mkdir()
    (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: badges\nVersion: 1\n")
    (metadata / "entry_points.txt").write_text("[caveau.auth]\nplain = badges:NoRole\nown = badges:OwnAccounts\n")
    with caveau_server(program=[*python(tmp_path), "-m", "caveau"]) as server:
        api, tokens = Api(server), []
        for plugin in ("plain", "own"):
            api.write(f"sys/auth/{plugin}", {"type": plugin})
            for kind in ("service", "batch"):
                api.write(f"auth/{plugin}/role/{kind}", {"token_policies": ["watch"], "token_type": kind})
                tokens.append(api.write(f"auth/{plugin}/login", {"name": kind}, "").auth["client_token"])
        assert all(receives(api, hook=hook) for hook in watch(api, webhook_settings, tokens))
