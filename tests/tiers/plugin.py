"""The pytest plugin with which ``scripts/test`` selects, orders and records tests."""

from collections.abc import Generator
from pathlib import Path

import pytest

from . import costs
from .changes import changed_paths, files_for
from .recording import Meter, Recorder
from .selection import Tier, Tiers, all_test_files, file_of, names_of


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=[tier.value for tier in Tier], help="run only the tests of this tier")
    parser.addoption("--changed", metavar="COMMIT", help="run the tests of the folders that have changed since COMMIT")
    parser.addoption("--record", action="store_true", help="record the cost of each file that runs")


def pytest_configure(config: pytest.Config) -> None:
    config.option.loadscopereorder = False  # It would start with the files that have the most tests.
    is_worker = hasattr(config, "workerinput")
    if tier := config.getoption("tier"):
        config.pluginmanager.register(_OnlyTier(Tier(tier), config.rootpath))
    if commit := config.getoption("changed"):
        config.pluginmanager.register(_OnlyFiles(files_for(changed_paths(commit)), config.rootpath))
    if config.getoption("record"):
        files = _files_to_record(config)
        if is_worker or not config.getoption("numprocesses"):
            config.pluginmanager.register(Meter())
        if not is_worker:
            config.pluginmanager.register(Recorder(files))
    if is_worker and int(config.workerinput["workerid"].removeprefix("gw")) % 2:
        config.pluginmanager.register(_CollectBackwards())


def _files_to_record(config: pytest.Config) -> set[str]:
    option = config.option
    selects_tests = option.tier or option.changed or option.keyword or option.deselect or option.markexpr != "not long"
    if selects_tests or option.collectonly or option.maxfail or any("::" in argument for argument in config.args):
        raise pytest.UsageError("Only whole files can be recorded. Name files or directories, and no other selection.")
    paths = [(config.invocation_params.dir / argument).resolve() for argument in config.args]
    return {file for file in all_test_files() if any(map((config.rootpath / file).is_relative_to, paths))}


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start with the most expensive files, so that no worker is still busy with one when the others have finished."""
    seconds = {file: cost.seconds for file, cost in costs.load().items()}
    items.sort(key=lambda item: (-seconds.get(file := file_of(item.nodeid), float("inf")), file))


class _CollectBackwards:
    """Each worker imports every selected file. In a new clone, workers that start at different ends find half of them
    already compiled."""

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(
        self, collector: pytest.Collector
    ) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
        report = yield
        if isinstance(collector, pytest.Directory):
            report.result.reverse()
        return report


class _OnlyFiles:
    """Keeps pytest from importing other files, and the ``conftest.py`` of other directories."""

    def __init__(self, files: set[str], root: Path) -> None:
        self._paths = {path for file in files for path in (root / file, *(root / file).parents)}

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        return None if collection_path in self._paths else True


class _OnlyTier(_OnlyFiles):
    def __init__(self, tier: Tier, root: Path) -> None:
        self._tier, self._tiers = tier, Tiers(costs.load())
        super().__init__(self._tiers.files(tier), root)

    @pytest.hookimpl(wrapper=True)
    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
        yield  # Other plugins add markers, and pytest drops the long tests.
        collected = {name for item in items for name in names_of(item.nodeid)}
        is_whole_tier = config.args_source is pytest.Config.ArgsSource.TESTPATHS and not config.option.keyword
        if is_whole_tier and (missing := self._tiers.required[self._tier] - collected):
            message = f"These tests are required, but do not exist or are marked long: {', '.join(sorted(missing))}"
            config.hook.pytest_collectreport(report=pytest.CollectReport("tests/tiers", "failed", message, []))
        tiers = {item: self._tiers.of(item) for item in items}
        config.hook.pytest_deselected(items=[item for item in items if tiers[item] is not self._tier])
        items[:] = [item for item in items if tiers[item] is self._tier]
