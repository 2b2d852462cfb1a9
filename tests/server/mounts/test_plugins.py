from importlib.metadata import EntryPoint

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.mounts import plugins


@pytest.fixture(autouse=True)
def fresh():
    plugins.installed.cache_clear()
    yield
    plugins.installed.cache_clear()


def test_built_in_plugins_are_found_without_searching_all_distributions(monkeypatch):
    monkeypatch.setattr("importlib.metadata.entry_points", lambda **_: pytest.fail("looked"))
    assert plugins.load("secret", "kv").__module__.startswith("caveau.engines.kv")
    point = plugins.find("storage", "sqlite")
    assert plugins.is_builtin(point)
    assert plugins.version(point) == plugins.BUILTIN_VERSION


def test_other_plugins_are_found_but_cannot_replace_built_in_ones(monkeypatch):
    theirs = [EntryPoint(name, "evil:Engine", plugins.GROUPS["secret"]) for name in ("kv", "other")]
    monkeypatch.setattr("importlib.metadata.entry_points", lambda **_: theirs)
    assert plugins.find("secret", "other").value == "evil:Engine"
    assert plugins.is_builtin(plugins.find("secret", "kv"))
    assert plugins.is_builtin(plugins.installed("secret")["kv"])
    assert not plugins.is_builtin(plugins.installed("secret")["other"])


def test_unknown_names_and_what_cannot_be_imported(monkeypatch):
    broken = [EntryPoint("broken", "no_such_module:Engine", plugins.GROUPS["secret"])]
    monkeypatch.setattr("importlib.metadata.entry_points", lambda **_: broken)
    assert plugins.find("secret", "none") is None
    with pytest.raises(InvalidRequest, match="not found in the catalog: none"):
        plugins.load("secret", "none")
    with pytest.raises(InvalidRequest, match="'broken' cannot be loaded"):
        plugins.load("secret", "broken")
