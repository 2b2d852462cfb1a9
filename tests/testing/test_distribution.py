"""The fixture as a package of its own, in a project whose dependencies conflict with the server's."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import caveau
import pytest
from caveau.tests.support import released
from caveau.tests.support.tools import require

pytestmark = [pytest.mark.peer, pytest.mark.slow]

ROOT = Path(caveau.__file__).parent
UV = [sys.executable, "-m", "uv", "--quiet"]
CONFLICTING = ["sqlalchemy<2", "bcrypt<5"]
SHOP = """
import hvac

class Shop:
    def __init__(self, vault, token):
        self.client = hvac.Client(vault, token)

    def database_password(self):
        return self.client.read("secret/data/shop/db")["data"]["data"]["password"]
"""


class Project:
    """A virtual environment with the given packages. Its tests find only the programs in ``path``."""

    def __init__(self, directory, *packages):
        self.directory = directory
        self.python = directory / "venv" / "bin" / "python"
        subprocess.run([*UV, "venv", "--python", sys.executable, directory / "venv"], check=True)
        self.pip("install", *packages)

    def pip(self, command, *arguments):
        return subprocess.check_output([*UV[:-1], "pip", command, "--python", self.python, *arguments], text=True)

    def test(self, code, *options, path="", **variables):
        (self.directory / "test_shop.py").write_text(code)
        command = [self.python, "-B", "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_shop.py", *options]
        environment = {"PATH": str(path), **variables}
        return subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, text=True).stdout


@pytest.fixture(scope="module")
def clone(tmp_path_factory):
    """A repository with the files of this checkout, including uncommitted changes."""
    require("git")
    directory = tmp_path_factory.mktemp("clone")
    names = subprocess.check_output(["git", "ls-files", "-z", "-co", "--exclude-standard"], cwd=ROOT, text=True)
    for name in names.split("\0"):
        if (ROOT / name).is_file() and not name.startswith(("tests/", "docs/", "ui/")):
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, directory / name)
    for arguments in (["init", "-q"], ["add", "."], ["commit", "-qm", "a"]):
        subprocess.run(["git", "-C", directory, "-c", "user.name=a", "-c", "user.email=a@a", *arguments], check=True)
    return directory


@pytest.fixture(scope="module")
def project(clone, tmp_path_factory):
    return Project(tmp_path_factory.mktemp("project"), clone / "testing", "hvac", *CONFLICTING)


@pytest.fixture(scope="module")
def tool_directory(clone, tmp_path_factory):
    """The directory of a ``caveau`` executable that ``uv tool`` has installed."""
    directory = tmp_path_factory.mktemp("tools")
    variables = {"UV_TOOL_DIR": str(directory / "environments"), "UV_TOOL_BIN_DIR": str(directory / "bin")}
    install = [*UV, "tool", "install", "--python", sys.executable, "-c", ROOT / "requirements.lock", clone]
    subprocess.run(install, env=os.environ | variables, check=True)
    return directory / "bin"


def test_every_example_passes_next_to_conflicting_packages(project, tool_directory):
    page = (ROOT / "docs" / "testing.md").read_text()
    examples = "\n".join(re.findall(r"^```python\n(.*?)^```$", page, re.S | re.M))
    count = examples.count("def test_")
    assert count >= 8
    output = project.test(SHOP + examples, path=tool_directory)
    assert f"{count} passed in" in output, output


def test_it_installs_from_a_git_url_and_depends_only_on_pytest(clone, tmp_path):
    project = Project(tmp_path, f"pytest-caveau @ git+file://{clone}#subdirectory=testing")
    assert "Requires: pytest\n" in project.pip("show", "pytest-caveau")
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=clone, text=True).strip()
    assert f"pipx install --force git+file://{clone}@{commit}\n" in project.test("def test_shop(caveau): pass")


def test_a_project_keeps_its_old_pytest(clone, tool_directory, tmp_path):
    project = Project(tmp_path, "pytest==6.2.5")
    project.pip("install", clone / "testing")
    code = "import pytest\ndef test_shop(caveau_env): assert pytest.__version__ == '6.2.5'"
    output = project.test(code, "--assert=plain", path=tool_directory)  # its rewriting fails since Python 3.14
    assert "1 passed" in output, output


OLD_HVAC_AND_PYFAKEFS = """
def test_tls(caveau):
    assert caveau.client.is_authenticated()

def test_log(fs, caveau):
    assert caveau.address in caveau.log
    assert caveau.log.count("Root Token") == 1

def test_cluster(fs, caveau_cluster):
    caveau_cluster.seed({"secret/a": {"b": "c"}})
    assert caveau_cluster.log
"""


def test_a_project_has_an_old_hvac_and_a_fake_file_system(clone, tool_directory, tmp_path):
    project = Project(tmp_path, clone / "testing", "hvac==0.10.14", "pyfakefs")
    output = project.test(OLD_HVAC_AND_PYFAKEFS, "-k", "not cluster", "-ocaveau_flags=-dev-tls", path=tool_directory)
    assert "2 passed" in output, output
    output = project.test(OLD_HVAC_AND_PYFAKEFS, "-k", "cluster", path=tool_directory)
    assert "1 passed" in output, output


def test_a_missing_executable_gets_the_command_that_installs_it(project, clone):
    output = project.test("def test_shop(caveau): pass", path=Path(sys.executable).with_name("missing"))
    assert f"the executable caveau was not found. Install Caveau with: pipx install --force {clone}\n" in output


def test_an_old_executable_gets_the_command_that_replaces_it(project, clone, tmp_path):
    command = shlex.join(released.unpack(tmp_path, "39766766"))
    output = project.test("def test_shop(caveau): pass", CAVEAU_COMMAND=command)
    assert f"is too old for this version of the fixture. Install Caveau with: pipx install --force {clone}\n" in output


def test_a_setting_names_a_command_with_arguments(project, tool_directory):
    command = f"/usr/bin/env 'VAULT_DEV_ROOT_TOKEN_ID=a-token' {tool_directory}/caveau"
    output = project.test("def test_shop(caveau): assert caveau.token == 'a-token'", "-o", f"caveau_command={command}")
    assert "1 passed" in output, output


def test_it_can_be_installed_next_to_the_server_and_removed_again(clone, tmp_path):
    project = Project(tmp_path, "-c", ROOT / "requirements.lock", clone, clone / "testing")
    code = "import caveau.testing\ndef test_shop(caveau): caveau.seed({'secret/a': {}})"
    assert "1 passed in" in (output := project.test(code, "-W", "error")), output
    project.pip("uninstall", "pytest-caveau")
    assert "1 passed in" in (output := project.test(code, "-W", "error")), output
