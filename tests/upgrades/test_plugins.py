"""Python plugins of each kind work with only the public modules. The sample is in ``plugins/``."""

import sys
from pathlib import Path

import orjson
import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database.servers import Credential, Refused, open_server
from caveau.engines.database.servers.blocking import BlockingServer
from caveau.engines.database.servers.root_user import RootSettings
from caveau.framework.server_files import NO_FILES
from caveau.server.config import ServerConfig
from caveau.server.config.model import SealConfig, StorageConfig
from caveau.server.core import Core
from caveau.server.mounts import plugins
from caveau.server.process.parts import make_seal, make_store
from caveau.server.seal.init import initialize
from caveau.tests.server.harness import Server
from caveau.tests.support.waiting import eventually

SAMPLES = Path(__file__).with_name("plugins")
ENTRY_POINTS = """
[caveau.engines]
notes = {0}:Notes
[caveau.auth]
badges = {0}:Badges
[caveau.databases]
{0} = {0}:Shelf
[caveau.storage]
drawer = {0}:Drawer
[caveau.seals]
safe = {0}:Safe
[caveau.audit]
tape = {0}:Tape
derived = {0}:DerivedTape
"""


def install(site, module):
    metadata = site / "shop-1.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: shop\nVersion: 1\n")
    (metadata / "entry_points.txt").write_text(ENTRY_POINTS.format(module))


@pytest.fixture(params=sorted(file.stem for file in SAMPLES.glob("*.py")))
def shop(request, tmp_path, monkeypatch):
    """The module of a sample, installed and loaded as the server does it."""
    install(tmp_path, request.param)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.syspath_prepend(SAMPLES)
    plugins.installed.cache_clear()
    for kind in plugins.GROUPS:  # These read files, which tests must not do on the event loop.
        plugins.installed(kind)
    plugins.load("secret", "notes")
    open_server(request.param, {}, NO_FILES)
    yield sys.modules[request.param]
    del sys.modules[request.param]
    plugins.installed.cache_clear()


@pytest.fixture
async def server(shop):
    config = ServerConfig(
        seals=(SealConfig(type="safe", options={"key": "first"}),), unsafe_allow_api_audit_creation=True
    )
    server = Server(make_store(StorageConfig(type="drawer")))
    server.core = Core(config, server.store, make_seal(config), clock=server.clock)
    keys = await initialize(server.core.seal, recovery_shares=1, recovery_threshold=1, stay_open=True)
    server.keys, server.root = keys["recovery_keys_base64"], keys["root_token"]
    yield server
    await server.seal()


async def test_a_plugin_of_each_kind_works(shop, server):
    for number, kind in enumerate(("tape", "derived")):
        await server.call("update", f"sys/audit/{kind}", {"type": kind, "options": {"number": str(number)}})
    await server.call("update", "sys/mounts/notes", {"type": "notes"})
    await server.call("update", "notes/note/milk", {"text": "two bottles"})
    await server.seal()
    await server.unseal()
    assert (await server.call("list", "notes/note")).data == {"keys": ["milk"]}
    assert (await server.call("read", "notes/note/milk")).data == {"text": "two bottles"}
    # A request waits for only one audit device.
    await eventually(lambda: [b"notes/note/milk" in tape[-1] for tape in shop.TAPES.values() if tape] == [True, True])

    await server.call("update", "sys/auth/badges", {"type": "badges"})
    await server.call("update", "auth/badges/role/ann", {"token_ttl": 600})
    token = (await server.call("update", "auth/badges/login", {"name": "ann"}, "")).auth["client_token"]
    await server.call("update", "auth/token/renew-self", token=token)
    await server.call("update", "auth/badges/role/ann", {"lost": True})
    with pytest.raises(InvalidRequest, match="the badge is lost"):
        await server.call("update", "auth/token/renew-self", token=token)

    await server.call("update", "sys/mounts/database", {"type": "database"})
    connection = {"plugin_name": shop.__name__, "allowed_roles": "*"}
    with pytest.raises(InvalidRequest, match="plaintext is insecure"):
        await server.call("update", "database/config/shelf", {**connection, "plaintext": True})
    await server.call("update", "database/config/shelf", connection)
    await server.call("update", "database/roles/app", {"db_name": "shelf", "creation_statements": "create"})
    user = (await server.call("read", "database/creds/app")).data
    assert len(user["username"]) == 12
    assert await open_server(shop.__name__, {}, NO_FILES).can_log_in(user["username"], user["password"])


async def test_a_restriction_that_an_instance_assigns_to_problem_is_not_skipped(shop, server, monkeypatch):
    plugin = type(open_server(shop.__name__, {}, NO_FILES))
    monkeypatch.setattr(plugin, "__init__", lambda self, *_: setattr(self, "problem", "plaintext is insecure"))
    await server.call("update", "sys/mounts/database", {"type": "database"})
    with pytest.raises(InvalidRequest, match=r"plaintext is insecure .* problem to config_error"):
        await server.call("update", "database/config/shelf", {"plugin_name": shop.__name__})


def third_party(base, **members):
    return type(base)("Plugin", (base,), {"__module__": "shop", **members})


async def test_a_blocking_database_plugin_decides_what_its_errors_mean():
    async def log_in(self, username, password):
        raise OSError("login")

    async def run_statements(self, statements, username, credential, expiration):
        await self.run_as_root(lambda *root: self.log_in(*root))

    plugin = third_party(
        BlockingServer,
        __init__=lambda self: self.prepare(settings=RootSettings(), user="root", password="secret"),
        driver_errors=(OSError,),
        log_in=log_in,
        run_statements=run_statements,
        is_login_rejected=lambda self, error: True,
        is_statement_rejected=lambda self, error: True,
        format_error=lambda self, error, secret="": f"failed {error}",
        **dict.fromkeys(("drop", "exists", "verify")),
    )()
    assert not await plugin.can_log_in("ann", "wrong")
    with pytest.raises(Refused, match="failed login"):
        await plugin.create(["create"], "ann", Credential("secret"), 0)


async def test_an_engine_makes_subrequests(server):
    async def read_other(req, p):
        delattr(engine, handler)
        return await req.subrequests().send("read", "other")

    await server.call("update", "sys/mounts/notes", {"type": "kv"})
    await server.call("update", "notes/other", {"a": "b"})
    engine = server.tenant.router.get("notes/").engine
    handler = engine.match("read", "first")[0].handler
    setattr(engine, handler, read_other)
    assert orjson.dumps((await server.call("read", "notes/first")).data) == b'{"a":"b"}'


async def test_an_audit_plugin_gets_its_options_unchanged(server, monkeypatch):
    monkeypatch.setattr("caveau.server.audit.options.Options.finish", lambda self: None)
    await server.call("update", "sys/audit/tape", {"type": "tape", "options": {"address": " a "}})
    assert (await server.call("read", "sys/audit")).data["tape/"]["options"] == {"address": " a "}
