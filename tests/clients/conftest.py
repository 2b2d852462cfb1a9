"""The servers that client libraries are tried on: Caveau, and OpenBao to prove that the tests tell the truth."""

from __future__ import annotations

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

from ..openbao import AND_VAULT
from ..peers import (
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
from ..tools import require, require_for_script
from .browser import Browser, browser
from .transit_exchange import HEAD

EXCHANGED = "exchanged"  # of a test: its row of the table of what servers exchange
_numbers = itertools.count()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the table of what was exchanged."""
    passed = [row for report in terminalreporter.getreports("passed") for row in report.user_properties]
    if rows := [row for name, row in passed if name == EXCHANGED]:
        terminalreporter.section("exchanged with OpenBao, both ways")
        for row in (HEAD, *rows):
            terminalreporter.write_line("{:40} {:>12} {:>12} {:>6}  {:10} {:10}".format(*row))


@pytest.fixture(scope="session", params=AND_VAULT)
def dev_server(request: pytest.FixtureRequest) -> Iterator[Server]:
    """A dev server, shared by the whole run: a test works under mounts and names of its own."""
    start = {"caveau": caveau_server, "bao": bao_server, "vault": vault_server}[request.param]
    with start() as server:
        yield server


@pytest.fixture(params=AND_VAULT)
def new_server(request: pytest.FixtureRequest) -> Iterator[Server]:
    """A server that nobody has initialised, for one test."""
    start = {"caveau": caveau_server_sealed, "bao": bao_server_sealed, "vault": vault_server_sealed}[request.param]
    with start() as server:
        yield server


@pytest.fixture
def root(dev_server: Server) -> Iterator[hvac.Client]:
    """hvac with the root token of the dev server."""
    client = hvac.Client(url=dev_server.address, token=dev_server.token)
    yield client
    client.adapter.close()


@pytest.fixture
def name() -> str:
    """A name that no other test uses."""
    return f"t{next(_numbers)}"


PROGRAM = Path(__file__).parents[2] / ".venv" / "bin" / "caveau"


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    """One in which ``vault`` is Caveau's program, and nothing else is known."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "vault").symlink_to(PROGRAM)
    cleaned = clean_environment(tmp_path)
    return cleaned | {"PATH": f"{tmp_path}/bin:{cleaned['PATH']}"}


def run(script: str, home: Path, environment: dict[str, str], *before: str) -> str:
    """Run a script, which ends at the first error, and return what it prints."""
    require_for_script(script)
    done = subprocess.run(
        [*before, "bash", "-c", f"set -e -o pipefail\n{script}"],
        cwd=home, env=environment, text=True, capture_output=True, check=False,
    )  # fmt: skip
    assert not done.returncode, done.stdout + done.stderr
    return done.stdout


NODE = Path(__file__).parent / "node"


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of the programs for Node.js, where npm has installed what they need, as the lock file says."""
    return installed(NODE, tmp_path_factory.mktemp("node"))


@pytest.fixture(scope="session")
def page_sources(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A copy of the sources of the web page, with all packages."""
    return installed(Path(caveau.__file__).parent / "ui", tmp_path_factory.mktemp("page"))


def installed(project: Path, folder: Path) -> Path:
    """Copy a project for Node.js to a folder, and install its packages there."""
    require("node", "npm")
    shutil.copytree(project, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("node_modules"))
    done = subprocess.run(
        ["npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund"],
        cwd=folder, capture_output=True, text=True,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    return folder


@pytest.fixture(scope="session")
def chromium() -> Iterator[Browser]:
    """A browser."""
    with contextlib.ExitStack() as stack:
        try:
            started = stack.enter_context(browser(window_size="1200,900"))
        except FileNotFoundError as error:
            pytest.skip(str(error))
        yield started


@pytest.fixture(scope="session")
def accessible(chromium: Browser, node: Path) -> Callable[[], None]:
    """Fails if the current page has a serious fault for people with a screen reader or a keyboard."""
    source = (node / "node_modules/axe-core/axe.min.js").read_text()

    def check() -> None:
        if not chromium.run("return 'axe' in window"):
            chromium.run(source)
        found = chromium.run("""
            const { violations } = await axe.run({ resultTypes: ["violations"] });
            const { dataset } = document.documentElement;
            dataset.theme = "dark";
            const dark = await axe.run({ runOnly: ["color-contrast"] });
            delete dataset.theme;
            return [...violations, ...dark.violations];
        """)
        serious = [each for each in found if each["impact"] in ("serious", "critical")]
        assert not serious, json.dumps(serious, indent=1)

    return check


@pytest.fixture(scope="session")
def page_data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with the data of ``page_server``, and its unseal key."""
    return tmp_path_factory.mktemp("data")


@pytest.fixture(scope="session")
def page_server(page_data: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A dev server for tests of the web page."""
    files, config = tmp_path_factory.mktemp("files"), tmp_path_factory.mktemp("config") / "server.hcl"
    (files / "guests.yaml").write_text("sys/policies/acl/guests: {policy: ''}\n")
    mended = tmp_path_factory.mktemp("mended")
    (mended / "all.yaml").write_text("owns: [identity/group/name]\nsys/quotas/rate-limit/all: {rate: 100000}\n")
    config.write_text(
        f'keep_deleted_for = "720h"\napply "{files}" {{\n  mode = "report"\n}}\napply "{mended}" {{\n}}\n'
    )
    with caveau_server(f"-dev-persist={page_data}", f"-config={config}") as server:
        yield server


@pytest.fixture
def client(page_server: Server) -> Iterator[hvac.Client]:
    """hvac with the root token of ``page_server``."""
    client = hvac.Client(url=page_server.address, token=page_server.token)
    yield client
    client.adapter.close()


@pytest.fixture
def page(chromium: Browser, page_server: Server) -> Browser:
    """The web page of ``page_server``, after a login with the root token."""
    log_in(chromium, page_server)
    return chromium


def log_in(page: Browser, server: Server) -> None:
    """Open the web page as after a login with the server's token."""
    log_out(page, server, "sessionStorage.setItem('caveau-token', arguments[0])", server.token)
    page.sees("Secrets")


def log_out(page: Browser, server: Server, script: str = "", *arguments: str) -> None:
    """Open the web page as in a new browser. ``script`` runs before."""
    page.open(f"{server.address}/v1/sys/health")  # of the same site, and quicker to load
    page.run(f"localStorage.clear(); sessionStorage.clear(); {script}", *arguments)
    page.open(f"{server.address}/ui/")


@contextlib.contextmanager
def openid_provider(node: Path, *redirect_uris: str) -> Iterator[str]:
    """An OpenID provider for one user, on ``oidc-provider``. Gives its address."""
    arguments = ["node", node / "provider.mjs", str(free_port()), *redirect_uris]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        assert process.stdout is not None
        try:
            yield process.stdout.readline().strip()
        finally:
            process.terminate()
