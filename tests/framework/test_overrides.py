"""A plugin whose restriction would be skipped is rejected when it is loaded."""

import sys

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.database.servers import _load_plugin_class, open_server
from caveau.framework.server_files import NO_FILES
from caveau.server.mounts import plugins

SOURCE = """
from caveau.auth.sdk import NoParams, PermissionDenied, Request, StoredRoles, read
from caveau.engines.database.sdk import DatabaseServer

class Mixin:
    async def role(self, storage, name):
        raise PermissionDenied

class Plugin({bases}):
    {member}
"""


@pytest.fixture
def install(tmp_path, monkeypatch):
    def install_plugin(bases, member):
        (tmp_path / "badges.py").write_text(SOURCE.format(bases=bases, member=member))
        metadata = tmp_path / "badges-1.dist-info"
        metadata.mkdir()
        (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: badges\nVersion: 1\n")
        groups = ("auth", "databases")
        (metadata / "entry_points.txt").write_text("".join(f"[caveau.{g}]\nbadges = badges:Plugin\n" for g in groups))
        monkeypatch.syspath_prepend(tmp_path)
        plugins.installed.cache_clear()

    yield install_plugin
    sys.modules.pop("badges", None)
    _load_plugin_class.cache_clear()
    plugins.installed.cache_clear()


@pytest.mark.parametrize(
    ("bases", "member", "names"),
    [
        ("StoredRoles", "async def role(self, storage, name): ...", "role .* get_role"),
        ("StoredRoles", "async def role_behind(self, storage, auth): ...", "role_behind .* role_for_token"),
        ("StoredRoles", "async def change(self, req, p): ...", "change .* upsert_role"),
        ("Mixin, StoredRoles", "async def get_role(self, storage, name): ...", "role .* get_role"),
    ],
)
def test_an_auth_method_with_a_skipped_restriction_is_rejected(install, bases, member, names):
    install(bases, member)
    with pytest.raises(InvalidRequest, match=f"cannot be loaded: Plugin.{names}"):
        plugins.load("auth", "badges")


@pytest.mark.parametrize(("old", "new"), [("problem", "config_error"), ("longest_name", "max_username_bytes")])
def test_a_database_plugin_with_a_skipped_restriction_is_rejected(install, old, new):
    install("DatabaseServer", f"{old} = property(lambda self: 1)")
    with pytest.raises(InvalidRequest, match=f"cannot be loaded: Plugin.{old} .* {new}"):
        open_server("badges", {}, NO_FILES)


@pytest.mark.parametrize("name", ["longest_name", "max_username_bytes"])
def test_a_name_limit_that_the_constructor_assigns_is_not_skipped(install, name):
    constructor = f"def __init__(self, details, files): self.{name} = 16"
    install("DatabaseServer", f"{constructor}\n\nPlugin.__abstractmethods__ = frozenset()")
    if name == "max_username_bytes":
        assert open_server("badges", {}, NO_FILES).max_username_bytes == 16
    else:
        with pytest.raises(InvalidRequest, match="longest_name to max_username_bytes"):
            open_server("badges", {}, NO_FILES)


@pytest.mark.parametrize(
    "member",
    [
        "async def get_role(self, storage, name): raise PermissionDenied",
        '@read("mine")\n    async def role(self, req: Request, p: NoParams) -> None: "Do nothing."',
    ],
)
def test_a_harmless_plugin_is_loaded(install, member):
    install("StoredRoles", member)
    assert plugins.load("auth", "badges") is sys.modules["badges"].Plugin
