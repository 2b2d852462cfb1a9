"""Fixtures for client library tests, which run against Caveau and also against OpenBao to validate the tests."""

import contextlib
import itertools
import json
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import caveau
import hvac
import pytest
from caveau.tests.support import forked_commands
from caveau.tests.support.openbao import AND_VAULT
from caveau.tests.support.peers import (
    Server,
    bao_server,
    bao_server_sealed,
    caveau_server,
    caveau_server_sealed,
    clean_environment,
    free_port,
    vault_server,
    vault_server_sealed,
)
from caveau.tests.support.tools import require, require_for_script

from .browser import Browser, browser

_numbers = itertools.count()


@pytest.fixture(scope="session", params=AND_VAULT)
def dev_server(request: pytest.FixtureRequest) -> Iterator[Server]:
    """A dev server shared by the whole session. Each test uses its own mounts and names."""
    start = {"caveau": caveau_server, "bao": bao_server, "vault": vault_server}[request.param]
    with start() as server:
        yield server


@pytest.fixture(autouse=True)
def _no_false_alarm(request: pytest.FixtureRequest) -> Iterator[None]:
    """Fail a test that also passes on Vault, if Caveau logs that Vault would reject one of its requests."""
    chooses_servers = any(mark.args[0] == "dev_server" for mark in request.node.iter_markers("parametrize"))
    if "dev_server" not in request.fixturenames or chooses_servers or request.node.get_closest_marker("not_vault"):
        yield
        return
    log = request.getfixturevalue("dev_server").log
    start = log.stat().st_size
    yield
    assert [line for line in log.read_bytes()[start:].splitlines() if b"Vault would reject" in line] == []


@pytest.fixture(params=AND_VAULT)
def new_server(request: pytest.FixtureRequest) -> Iterator[Server]:
    """An uninitialised server for one test."""
    start = {"caveau": caveau_server_sealed, "bao": bao_server_sealed, "vault": vault_server_sealed}[request.param]
    with start() as server:
        yield server


@pytest.fixture
def root(dev_server: Server) -> Iterator[hvac.Client]:
    """An hvac client with the root token of the dev server."""
    client = hvac.Client(url=dev_server.address, token=dev_server.token)
    yield client
    client.adapter.close()


@pytest.fixture
def name() -> str:
    """A name that no other test uses."""
    return f"t{next(_numbers)}"


CAVEAU_BINARY = Path(__file__).parents[2] / ".venv" / "bin" / "caveau"


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    """A clean environment in which the ``vault`` command is a symlink to ``caveau``."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "vault").symlink_to(forked_commands.directory() / "caveau")
    cleaned = clean_environment(tmp_path)
    return cleaned | {"PATH": f"{tmp_path}/bin:{cleaned['PATH']}"}


def run(script: str, home: Path, environment: dict[str, str], *wrapper: str) -> str:
    """Run a bash script that stops at the first error, and return its output. ``wrapper`` is a command prefix."""
    require_for_script(script)
    result = subprocess.run(
        [*wrapper, "bash", "-c", f"set -e -o pipefail\n{script}"],
        cwd=home, env=environment, text=True, capture_output=True, check=False,
    )  # fmt: skip
    assert not result.returncode, result.stdout + result.stderr
    return result.stdout


NODE = Path(__file__).parent / "node"


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of the Node.js test clients, with their dependencies installed from the lock file."""
    return install_node_project(NODE, tmp_path_factory.mktemp("node"))


@pytest.fixture(scope="session")
def page_sources(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A copy of the web UI's sources, with its dependencies installed."""
    root, copy = Path(caveau.__file__).parent, tmp_path_factory.mktemp("page")
    (copy / "cli").symlink_to(root / "cli")  # The UI imports the CLI's warnings.
    return install_node_project(root / "ui", copy / "ui")


def install_node_project(project: Path, directory: Path) -> Path:
    """Copy a Node.js project to ``directory``, install its dependencies there and return the directory."""
    require("node", "npm")
    shutil.copytree(project, directory, dirs_exist_ok=True, ignore=shutil.ignore_patterns("node_modules"))
    command = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"]
    try:
        result = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=180)
    except subprocess.TimeoutExpired:  # npm 11 can hang for ever while it unpacks a download.
        result = subprocess.run(command, cwd=directory, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    return directory


@pytest.fixture(scope="session")
def chromium() -> Iterator[Browser]:
    """A headless browser shared by the whole session. Skips the test if Chromium is not installed."""
    with browser(window_size="1200,900") as started:
        yield started


@pytest.fixture(scope="session")
def accessible(chromium: Browser, node: Path) -> Callable[[], None]:
    """A function that fails if axe-core finds a serious accessibility violation on the current page."""
    source = (node / "node_modules/axe-core/axe.min.js").read_text()

    def check() -> None:
        if not chromium.run("return 'axe' in window"):
            chromium.run(source)
        violations = chromium.run("""
            const { violations } = await axe.run({ resultTypes: ["violations"] });
            const { dataset } = document.documentElement;
            dataset.theme = "dark";
            const dark = await axe.run({ runOnly: ["color-contrast"] });
            delete dataset.theme;
            return [...violations, ...dark.violations];
        """)
        serious = [violation for violation in violations if violation["impact"] in ("serious", "critical")]
        assert not serious, json.dumps(serious, indent=1)

    return check


@pytest.fixture(scope="session")
def page_data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory that holds the data and the unseal key of the UI tests' server."""
    return tmp_path_factory.mktemp("data")


@pytest.fixture(scope="session")
def page_server(page_data: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A dev server for the web UI tests."""
    files, config = tmp_path_factory.mktemp("files"), tmp_path_factory.mktemp("config") / "server.hcl"
    (files / "guests.yaml").write_text("sys/policies/acl/guests: {policy: ''}\n")
    enforced = tmp_path_factory.mktemp("mended")
    (enforced / "all.yaml").write_text("owns: [identity/group/name]\nsys/quotas/rate-limit/all: {rate: 100000}\n")
    config.write_text(
        f'keep_deleted_for = "720h"\napply "{files}" {{\n  mode = "report"\n}}\napply "{enforced}" {{\n}}\n'
    )
    with caveau_server(f"-dev-persist={page_data}", f"-config={config}") as server:
        yield server


@pytest.fixture
def client(page_server: Server) -> Iterator[hvac.Client]:
    """An hvac client with the root token of the UI tests' server."""
    client = hvac.Client(url=page_server.address, token=page_server.token)
    yield client
    client.adapter.close()


@pytest.fixture
def page(chromium: Browser, page_server: Server) -> Browser:
    """A browser that shows the web UI, logged in with the root token."""
    log_in(chromium, page_server)
    return chromium


def log_in(page: Browser, server: Server) -> None:
    """Open the web UI, logged in with the server's token."""
    log_out(page, server, "sessionStorage.setItem('caveau-token', arguments[0])", server.token)
    page.wait_for_text("Secrets")


def log_out(page: Browser, server: Server, script: str = "", *arguments: str) -> None:
    """Open the web UI with empty browser storage. ``script`` runs before the UI loads."""
    page.open(f"{server.address}/v1/sys/health")  # Same origin as the UI, and faster to load.
    page.run(f"localStorage.clear(); sessionStorage.clear(); {script}", *arguments)
    page.open(f"{server.address}/ui/")


def choose_method(page: Browser, title: str) -> None:
    """On the login page, choose an auth method from the list of all methods."""
    page.click("Other ways to log in")
    page.choose(title)


@contextlib.contextmanager
def openid_provider(node: Path, *redirect_uris: str) -> Iterator[str]:
    """Run a single-user OIDC provider based on ``oidc-provider``, and yield its address."""
    arguments = ["node", node / "provider.mjs", str(free_port()), *redirect_uris]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        assert process.stdout is not None
        try:
            yield process.stdout.readline().strip()
        finally:
            process.terminate()
