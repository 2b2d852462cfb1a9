"""Finds the programs and libraries that tests need, and skips a test if one is missing, too old or unusable.

No other test module looks for a tool, and the linter enforces that. ``tools.txt`` declares the tools. A run
ends with a summary of what to install.
"""

import ctypes
import os
import re
import subprocess
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from shutil import which  # by name, because tests replace shutil.which
from typing import NamedTuple

import pytest


class Tool(NamedTuple):
    """A row of ``tools.txt``, in which "-" stands for no value."""

    needed_by: str = "-"
    source: str = "-"
    oldest: str = "-"
    probe: str = "-"
    package: str = "-"


_ROWS = [line.split(maxsplit=5) for line in Path(__file__).with_suffix(".txt").read_text().splitlines()]
TOOLS = {row[0]: Tool(*row[1:]) for row in _ROWS if row and not row[0].startswith("#")}

SEARCH_PATH = os.pathsep.join(dict.fromkeys([
    *os.get_exec_path(), "/usr/local/sbin", "/usr/sbin", "/sbin",
    *sorted(map(str, Path("/usr/lib/postgresql").glob("*/bin")), reverse=True),
]))  # fmt: skip
"""The PATH that the run began with, and the directories of servers that Debian leaves out of it."""

_BEHIND_DEBIAN_WRAPPER = {
    "/usr/bin/chromium-headless-shell": "/usr/lib/chromium/chromium-headless-shell",
    "/usr/sbin/rabbitmq-server": "/usr/lib/rabbitmq/bin/rabbitmq-server",  # The wrapper drops the environment.
}
_IN_SCRIPTS = (
    "age-keygen", "curl", "jq", "kadmin.local", "kdb5_util", "krb5kdc", "ldapadd", "openssl", "psql", "slapd", "sops",
    "sqlite3", "ssh-keygen",
)  # fmt: skip
_PROBE_TIMEOUT_SECONDS = 120
_COMMANDS = {"apt": "apt-get install", "deb": "apt-get install", "conda-forge": "micromamba install -c conda-forge"}
_NAMED_IN_REASON = re.compile(r"\S+(?= is not installed)")

# The lock file omits this library on Python 3.15.
HAS_CEL = find_spec("cel_expr_python") is not None
needs_cel = pytest.mark.skipif(not HAS_CEL, reason="needs the extra cel")


def require(*names: str) -> None:
    """Skip the test unless these programs and shared libraries are usable."""
    if problems := [f"{name} {problem}" for name in names if (problem := _problem(name))]:
        pytest.skip(", ".join(problems))


def find(name: str) -> str:
    """Return the path of a program, or skip the test unless it is usable."""
    require(name)
    return _locate(name)


def require_for_script(script: str) -> None:
    """Skip the test unless the programs that a shell script uses are usable."""
    require(*(name for name in _IN_SCRIPTS if f"{name} " in script))


def require_success(program: str, *arguments: str) -> None:
    """Skip the test unless a command succeeds, for a feature that a program does not have on every machine."""
    succeeded, output = _probe(find(program), *arguments)
    if not succeeded:
        pytest.skip(f"{program} is not usable ({output})")


def require_namespaces() -> None:
    """Skip the test unless it can create Linux namespaces and mount file systems, as root."""
    if os.geteuid():
        pytest.skip("needs root, to create namespaces")
    require("ip", "nsenter", "setpriv", "mount")
    require_success("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "ip", "link", "set", "lo", "up")


def _locate(name: str, directories: str = SEARCH_PATH) -> str:
    path = which(name, path=directories) or ""
    return which(_BEHIND_DEBIAN_WRAPPER.get(path, "")) or path


@cache
def _problem(name: str) -> str:
    """Return the end of a sentence that says why a tool cannot be used, or an empty string if it can."""
    if ".so" in name:
        try:
            ctypes.CDLL(name)
        except OSError:
            return "is not installed"
        return ""
    if not (path := _locate(name)):
        return "is not installed"
    tool = TOOLS.get(name, Tool())
    if tool.probe == "-":
        return ""
    succeeded, output = _probe(path, *tool.probe.split(","))
    if not succeeded:
        return f"is not usable ({output})"
    if tool.oldest != "-" and _version(output) < _version(tool.oldest):
        return f"is older than {tool.oldest} ({output})"
    return ""


@cache
def _probe(*command: str) -> tuple[bool, str]:
    """Run a command, and return whether it succeeded and the first line of its output."""
    try:
        result = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace",
            env=os.environ | {"PATH": SEARCH_PATH}, timeout=_PROBE_TIMEOUT_SECONDS,
        )  # fmt: skip
    except (OSError, subprocess.TimeoutExpired) as error:
        return False, str(error)
    return not result.returncode, (result.stdout or result.stderr).strip().partition("\n")[0]


def _version(text: str) -> list[int]:
    """Return the parts of the first version number in ``text``."""
    match = re.search(r"\d+(\.\d+)*", text)
    return [int(part) for part in match[0].split(".")] if match else []


def summary(reasons: Iterable[str]) -> Iterator[str]:
    """Yield a line for each missing tool and each other reason, then the commands that install all missing tools."""
    counts: Counter[str] = Counter()
    for reason in reasons:
        names = [name for name in _NAMED_IN_REASON.findall(reason) if name in TOOLS]
        counts.update(names or [reason])
    packages: dict[str, set[str]] = {}
    for cause, count in sorted(counts.items(), key=lambda entry: (entry[0] not in TOOLS, -entry[1], entry[0])):
        if cause in TOOLS:
            source, package = TOOLS[cause].source, TOOLS[cause].package
            packages.setdefault(source, set()).add(package)
            yield f"{count:5}  {cause} is missing: {_COMMANDS[source]} {package}"
        else:
            yield f"{count:5}  {cause}"
    if packages:
        yield "To install all of these:"
    for source, names_of_source in sorted(packages.items()):
        yield f"    {_COMMANDS[source]} {' '.join(sorted(names_of_source))}"


def pytest_configure(config: pytest.Config) -> None:
    """Require each declared tool that a test starts by name."""
    start = subprocess.Popen._execute_child

    def start_or_skip(process, argv, executable, preexec_fn, close_fds, pass_fds, cwd, env, *others) -> None:
        name = argv[0] if isinstance(argv, list | tuple) else argv
        # A test may replace or hide a tool on purpose, with a PATH of its own.
        if name in TOOLS and (_locate(name, os.pathsep.join(os.get_exec_path(env))) == _locate(name)):
            require(name)
        start(process, argv, executable, preexec_fn, close_fds, pass_fds, cwd, env, *others)

    patches = pytest.MonkeyPatch()
    config.add_cleanup(patches.undo)
    patches.setenv("PATH", SEARCH_PATH)  # so that scripts and servers can start every tool that was found
    patches.setattr(subprocess.Popen, "_execute_child", start_or_skip)


@pytest.hookimpl(wrapper=True, tryfirst=True)  # directly above the totals
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> Iterator[None]:
    yield
    if skipped := terminalreporter.getreports("skipped"):
        terminalreporter.section("skipped tests, by what they need")
        for line in summary(report.longrepr[2].removeprefix("Skipped: ") for report in skipped):
            terminalreporter.write_line(line)
