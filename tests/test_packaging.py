"""Packaging: packages, entry points, lock files, the wheel, and the cost of imports."""

import hashlib
import json
import os
import platform
import re
import runpy
import shutil
import socket
import ssl
import subprocess
import sys
import tarfile
import tomllib
import urllib.request
import zipfile
from collections.abc import Iterator
from importlib.metadata import entry_points, packages_distributions
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import caveau
import pytest
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import find, require, require_namespaces
from caveau.tests.support.waiting import until
from caveau.version import RELEASE

ROOT = Path(caveau.__file__).parent
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
EXTRAS = PROJECT["project"]["optional-dependencies"]
SEALS = {"awskms", "azurekeyvault", "gcpckms", "kmip", "pkcs11"}
RUNTIME = [
    *PROJECT["project"]["dependencies"],
    *(requirement for name in {"cassandra", *SEALS} for requirement in EXTRAS[name]),
]
SHIPPED = (
    "framework", "clouds", "storage", "engines", "auth", "plugins", "server", "cli", "agent", "lab", "testing",
    "common", "delivery", "installer", "copying",
)  # fmt: skip
LOCKS = "requirements-server.lock", "requirements-runtime.lock", "requirements.lock"
NAME = re.compile(r"[A-Za-z0-9._-]+")


def canonical(requirement: str) -> str:
    """Return the normalized name (PEP 503) of a requirement line."""
    return re.sub(r"[-_.]+", "-", NAME.match(requirement)[0]).lower()


def locked_names(file: str) -> set[str]:
    return {canonical(line) for line in (ROOT / file).read_text().splitlines() if NAME.match(line)}


def run_isolated(code: str) -> str:
    """Run ``code`` in a fresh interpreter and return its output."""
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stderr
    return run.stdout.strip()


def test_every_folder_with_modules_is_a_package():
    for module in (file for package in SHIPPED for file in (ROOT / package).rglob("*.py")):
        assert (module.parent / "__init__.py").exists(), f"{module} is in a folder that no wheel would hold"


@pytest.mark.parametrize("group", sorted(PROJECT["project"]["entry-points"]))
def test_every_entry_point_loads_and_is_registered(group):
    declared = PROJECT["project"]["entry-points"][group]
    points = {point.name: point for point in entry_points(group=group) if point.value.startswith("caveau.")}
    assert {name: point.value for name, point in points.items()} == declared
    if sys.version_info >= (3, 15):
        points.pop("cassandra-database-plugin", None)  # the lock file has no driver for this Python
    for point in points.values():
        assert callable(point.load()) or group == "pytest11"  # pytest plugins are modules


def head_commit(folder: Path) -> str:
    return subprocess.run(
        ["git", "rev-parse", "HEAD"], cwd=folder, capture_output=True, text=True, check=True
    ).stdout.strip()


def test_the_version_of_a_checkout_includes_its_commit(tmp_path):
    require("git")
    assert run_isolated("import caveau; print(caveau.__version__)") == f"{RELEASE}+g{head_commit(ROOT)[:8]}"
    clone, tree = tmp_path / "clone", tmp_path / "tree"
    git = ["git", "-c", "user.name=a", "-c", "user.email=a@a", "-C", clone]
    subprocess.run(["git", "init", "-q", clone], check=True)
    shutil.copy(ROOT / "version.py", clone)
    print_version = f"import runpy; print(runpy.run_path('{clone}/version.py')['version']())"
    for change in (["add", "."], ["commit", "-qm", "a"], ["worktree", "add", "-q", tree], ["pack-refs", "--all"],
                   ["commit", "-qm", "b", "--allow-empty"], ["checkout", "-q", "--detach"]):  # fmt: skip
        subprocess.run([*git, *change], check=True)
        if change[0] != "add":
            assert run_isolated(print_version) == f"{RELEASE}+g{head_commit(clone)[:8]}", change
    assert run_isolated(print_version.replace(str(clone), str(tree))) == f"{RELEASE}+g{head_commit(tree)[:8]}"


@pytest.mark.parametrize(("what", "absent"), [
    ("import caveau", {"aiohttp", "cryptography", "orjson", "asyncio"}),
    ("from caveau.cli.main import main; main(['version'])", {"aiohttp", "cryptography", "asyncio", "yaml"}),
    ("from caveau.cli.main import main; main(['read', '-output-curl-string', 'a'])",
     {"aiohttp", "cryptography", "asyncio", "orjson", "sqlalchemy", "subprocess", "yaml"}),
])  # fmt: skip
def test_an_import_brings_no_more_than_it_needs(what, absent):
    loaded = run_isolated(f"{what}; import sys; print(*sys.modules)").splitlines()[-1].split()
    assert not absent & set(loaded)


@pytest.mark.peer
@pytest.mark.slow
def test_a_server_starts_with_few_libraries():
    command = "-X importtime -m caveau server -dev -dev-listen-address=127.0.0.1:0 -dev-no-store-token"
    report = []
    with subprocess.Popen(
        [sys.executable, *command.split()], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as server:
        for line in server.stdout:
            report.append(line)
            if "Caveau server started" in line:  # Only once, because a second signal kills the server.
                server.terminate()
    assert server.returncode == 0, "".join(report)
    loaded = {line.rpartition("|")[2].strip().partition(".")[0] for line in report if line.startswith("import time:")}
    always = set(run_isolated("import sys; print(*sys.modules)").split())
    assert not [line for line in report if line.rstrip().endswith(" caveau.clouds")]
    libraries = loaded & packages_distributions().keys() - always - {"caveau"}
    assert libraries <= {
        "httptools", "multidict",  # the HTTP server
        "cryptography", "_cffi_backend", "orjson", "pybase64", "uvloop",
    }  # fmt: skip


def test_the_development_lock_holds_every_requirement():
    required = [*RUNTIME, *PROJECT["dependency-groups"]["dev"]]
    assert {canonical(requirement) for requirement in required} <= locked_names("requirements.lock")


def test_the_runtime_lock_holds_the_runtime_and_no_more():
    runtime = locked_names("requirements-runtime.lock")
    required = {canonical(requirement) for requirement in RUNTIME}
    assert required <= runtime
    assert not {canonical(requirement) for requirement in PROJECT["dependency-groups"]["dev"]} - required & runtime


def test_the_lock_for_a_plain_server_holds_no_extras():
    required = {canonical(requirement) for requirement in PROJECT["project"]["dependencies"]}
    pinned = locked_names("requirements-server.lock")
    required.add("requests")  # Apprise needs it, and an extra needs a newer release.
    assert required <= pinned
    assert not {canonical(requirement) for group in EXTRAS.values() for requirement in group} - required & pinned


def test_an_extra_that_repeats_a_regular_dependency_has_the_same_constraint():
    regular = {canonical(requirement): requirement for requirement in PROJECT["project"]["dependencies"]}
    for requirement in (requirement for group in EXTRAS.values() for requirement in group):
        assert regular.get(canonical(requirement), requirement) == requirement


@pytest.mark.parametrize("file", LOCKS)
def test_every_pinned_distribution_has_hashes(file):
    blocks = re.split(r"\n(?=\S)", (ROOT / file).read_text())
    pins = [block for block in blocks if NAME.match(block)]
    assert pins
    assert [block for block in pins if "==" not in block or "--hash=sha256:" not in block] == []


@pytest.mark.parametrize(("less", "more"), [LOCKS[:2], LOCKS[1:]])
def test_the_locks_pin_the_same_files(less, more):
    """A wrong hash makes installation fail."""

    def pins(file: str) -> dict[str, set[str]]:
        blocks = re.split(r"\n(?=\w)", (ROOT / file).read_text())
        return {block.partition(" ")[0]: set(re.findall("sha256:[0-9a-f]+", block)) for block in blocks}

    required = {pin: hashes for pin, hashes in pins(less).items() if "==" in pin}
    assert {pin: pins(more).get(pin) for pin in required} == required


class Release(NamedTuple):
    """The output of ``scripts/release`` for a copy of this checkout in a separate repository."""

    source: Path
    files: Path
    version: str
    output: str


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Release:
    require("git")
    source = tmp_path_factory.mktemp("source")
    names = subprocess.run(["git", "ls-files", "-z", "-co", "--exclude-standard"], cwd=ROOT, capture_output=True,
                           check=True).stdout.decode().split("\0")  # fmt: skip
    for name in filter(None, names):
        if (ROOT / name).is_file():
            (source / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, source / name)
    (source / "Dockerfile").write_text("FROM scratch\nCOPY version.py /\nHEALTHCHECK CMD /healthy\n")
    git = ["git", "-C", source, "-c", "user.name=a", "-c", "user.email=a@a"]
    for arguments in (["init", "-q"], ["add", "."], ["commit", "-qm", "a"]):
        subprocess.run([*git, *arguments], check=True)
    (source / "cli" / "uncommitted.py").touch()
    storage = tmp_path_factory.mktemp("images")  # Keeps the images on this machine unchanged.
    (storage / "storage.conf").write_text(
        f'[storage]\ndriver = "vfs"\ngraphroot = "{storage}/graph"\nrunroot = "{storage}/run"'
    )
    environment = {"CONTAINERS_STORAGE_CONF": str(storage / "storage.conf"), "DOCKER_HOST": f"unix://{storage}/none"}
    options = f"--tag=v{RELEASE}", "--github=Some-Owner/Caveau", "--image=localhost:1/Some-Owner/Caveau"
    run = subprocess.run([sys.executable, source / "scripts" / "release.py", *options], env=os.environ | environment,
                         capture_output=True, text=True)  # fmt: skip
    assert run.returncode == 0, run.stderr
    version = f"{RELEASE}+g{head_commit(source)[:8]}"
    return Release(source, source / "dist" / f"caveau-{version}", version, run.stdout)


@pytest.mark.peer
@pytest.mark.slow
def test_the_wheel_has_the_packages_and_nothing_else(release):
    with zipfile.ZipFile(release.files / f"caveau-{RELEASE}-py3-none-any.whl") as archive:
        names = set(archive.namelist())
    shipped = {name for name in names if not name.startswith("caveau-")}
    data = ["py.typed", "auth/aws/certificates.pem", "installer/caveau.hcl", "lab/timeline/page.css",
            "cli/commands/kv_warnings.json",
            "lab/timeline/page.html", "lab/timeline/page.js", "lab/timeline/nodes.js", "lab/timeline/start.js",
            "server/mounts/operation_answers.txt",
            "server/mounts/operation_names.txt", "systemd/caveau.service", "testing/py.typed"]  # fmt: skip
    data += [str(file.relative_to(ROOT)) for file in ROOT.glob("server/http/ui/static/*")]
    modules = ["__init__.py", "__main__.py", "version.py"]
    modules += [file.relative_to(ROOT) for package in SHIPPED for file in (ROOT / package).rglob("*.py")]
    expected = {f"caveau/{name}" for name in data + modules}
    assert shipped == expected
    assert any(name.endswith("licenses/LICENSE") for name in names)


@pytest.mark.peer
@pytest.mark.slow
def test_a_release_has_checksums_and_an_sbom(release):
    lines = (release.files / "SHA256SUMS").read_text().splitlines()
    sums = {name: checksum for checksum, name in (line.split("  ") for line in lines)}
    assert sums.keys() | {"SHA256SUMS"} == {file.name for file in release.files.iterdir()}
    for name, checksum in sums.items():
        assert hashlib.sha256((release.files / name).read_bytes()).hexdigest() == checksum
    contents = json.loads((release.files / f"caveau-{release.version}.cdx.json").read_text())
    assert contents["metadata"]["component"]["version"] == release.version
    components = {item["name"]: item for item in contents["components"]}
    assert {"aiohttp", "ldap3", "preact"} <= components.keys()
    assert components["aiohttp"]["scope"] == "required"
    assert components["pymongo"]["scope"] == "optional"
    (uses,) = (item["dependsOn"] for item in contents["dependencies"] if item["ref"].startswith("pkg:pypi/aiohttp@"))
    assert components["yarl"]["purl"] in uses
    assert "](" not in re.sub(r"\]\(https?:", "", (release.files / "upgrading.md").read_text())


@pytest.mark.peer
@pytest.mark.slow
def test_a_release_has_the_documentation_site(release):
    name = f"caveau-{release.version}-docs"
    with zipfile.ZipFile(release.files / f"{name}.zip") as archive:
        files = set(archive.namelist())
        assert f"releases/download/v{RELEASE}/caveau.pyz" in archive.read(f"{name}/installation.html").decode()
    assert {f"{name}/index.html", f"{name}/search/search_index.js", f"{name}/reference/cli/kv.html"} <= files


@pytest.mark.peer
@pytest.mark.slow
def test_a_release_has_an_image_or_says_how_to_get_it(release, tmp_path):
    image = release.files / f"caveau-{release.version}-image-{platform.machine()}.tar"
    assert image.exists() != ("apt-get install buildah" in release.output)
    if image.exists():
        with tarfile.open(image) as archive:
            (manifest,) = json.load(archive.extractfile("manifest.json"))
            config = json.load(archive.extractfile(manifest["Config"]))["config"]
        assert manifest["RepoTags"][0].endswith(f"caveau:{RELEASE}")
        assert config["Labels"]["org.opencontainers.image.version"] == release.version
        assert config["Healthcheck"]


@pytest.mark.peer
@pytest.mark.slow
def test_the_package_and_the_notes_name_the_destinations(release):
    with zipfile.ZipFile(release.files / f"caveau-{RELEASE}-py3-none-any.whl") as archive:
        metadata = archive.read(f"caveau-{RELEASE}.dist-info/METADATA").decode()
    assert "Project-URL: Documentation, https://some-owner.github.io/Caveau/\n" in metadata
    assert f"docker pull localhost:1/some-owner/caveau:{RELEASE}\n" in (release.files / "release-notes.md").read_text()
    assert f"\n## {RELEASE} (" in (release.files / "release-notes.md").read_text()


@pytest.mark.peer
@pytest.mark.slow
def test_the_client_of_a_release_needs_only_python(release):
    command = [sys.executable, "-I", "-S", release.files / "caveau.pyz", "version"]
    assert subprocess.check_output(command, text=True) == f"Caveau v{RELEASE}\n"


@pytest.mark.peer
@pytest.mark.slow
def test_the_chart_of_a_release_uses_the_published_image(release):
    manifests = subprocess.check_output(["helm", "template", release.files / f"caveau-{RELEASE}-chart.tgz"], text=True)
    assert set(re.findall(r'image: "?([^"\s]+)', manifests)) == {f"localhost:1/some-owner/caveau:{RELEASE}"}


@pytest.mark.peer
@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "message"),
    [("--tag=v0.0.1", f"requires v{RELEASE}"), ("--archives=version.py", "is not an image of")],
)
def test_a_release_rejects_the_tag_or_image_of_another_version(release, option, message):
    command = [sys.executable, "scripts/release.py", option]
    run = subprocess.run(command, cwd=release.source, capture_output=True, text=True)
    assert run.returncode == 1
    assert message in run.stderr


@pytest.mark.peer
@pytest.mark.slow
def test_no_two_releases_have_the_same_number(release, tmp_path):
    git = ["git", "-C", tmp_path, "-c", "user.name=a", "-c", "user.email=a@a"]
    subprocess.run(["git", "clone", "-q", "--shared", release.source, tmp_path], check=True)
    subprocess.run([*git, "tag", f"v{RELEASE}"], check=True)
    subprocess.run([*git, "commit", "-qm", "b", "--allow-empty"], check=True)
    run = subprocess.run([sys.executable, tmp_path / "scripts" / "release.py"], capture_output=True, text=True)
    assert run.returncode == 1
    assert "raise RELEASE" in run.stderr


@pytest.mark.peer
@pytest.mark.slow
@pytest.mark.parametrize("package", ["caveau-{version}-py3-none-any.whl", "caveau-{version}.tar.gz", "git"])
def test_a_package_installed_elsewhere_runs_a_server_for_tests(release, package, tmp_path):
    source = f"git+file://{release.source}" if package == "git" else release.files / package.format(version=RELEASE)
    uv = [sys.executable, "-m", "uv"]
    subprocess.run([*uv, "venv", "--quiet", "--python", sys.executable, tmp_path / "venv"], check=True)
    bin_dir = tmp_path / "venv" / "bin"
    install = [*uv, "pip", "install", "--quiet", "--python", bin_dir / "python", "-c", ROOT / "requirements.lock"]
    subprocess.run([*install, "pytest", f"caveau @ {source}" if package == "git" else source], check=True)
    (tmp_path / "test_shop.py").write_text(f"""
import subprocess

def test_shop(caveau):
    caveau.seed({{"secret/shop": {{"password": "hunter2"}}}})
    command = ["{bin_dir}/caveau", "kv", "get", "-field=password", "secret/shop"]
    assert subprocess.check_output(command, env=caveau.environment) == b"hunter2"
""")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PY", "VAULT_"))}
    version = release.version if package == "git" else RELEASE  # PyPI rejects a version with a commit
    for command, expected in {f"{bin_dir}/caveau version": f"Caveau v{version}\n",
                           f"{bin_dir}/pytest -q -p no:cacheprovider": "1 passed"}.items():  # fmt: skip
        run = subprocess.run(command.split(), cwd=tmp_path, env=environment, capture_output=True, text=True)
        assert expected in run.stdout, run.stdout + run.stderr


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "required: --index, --image or --github"),
        (["--github=a/b", "--chart"], "--chart needs --image"),
        (["--index=", "--image=localhost:1/caveau"], "expected an HTTP or HTTPS URL"),
        (["--index=http://user:password@localhost:1/", "--image=localhost:1/caveau"], "without credentials"),
        (["--index=http://localhost:1/", "--image=team/caveau"], "expected HOST/NAME"),
        (["--index=http://localhost:1/", "--image=localhost:1/caveau:latest"], "without a tag"),
        (["--index=http://localhost:1/", "--image=localhost:1/caveau"], "lacks the image"),
    ],
)
def test_publishing_needs_explicit_destinations_and_an_image(tmp_path, arguments, message):
    shutil.copytree(ROOT / "scripts", tmp_path / "scripts")
    (tmp_path / "version.py").write_text("RELEASE = '1'\nversion = lambda: '1+g2'")
    files = tmp_path / "dist" / "caveau-1+g2"
    files.mkdir(parents=True)
    for name in ("caveau-1-py3-none-any.whl", "caveau-1.tar.gz", "caveau-1+g3-image-aarch64.tar"):  # another commit's
        (files / name).touch()
    command = [sys.executable, tmp_path / "scripts" / "publish.py", *arguments]
    run = subprocess.run(command, capture_output=True, text=True)
    assert run.returncode
    assert message in run.stderr


@pytest.fixture
def registry(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """The address of an empty container registry. Buildah trusts its certificate, and has its own storage."""
    require_namespaces()
    port = free_port()
    address = f"127.0.0.1:{port}"
    key, certificate, config, storage = (tmp_path / name for name in ("key", "certificate", "config", "storage"))
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=registry"
    names = "-addext", "subjectAltName=IP:127.0.0.1"
    subprocess.run([*request.split(), *names, "-keyout", key, "-out", certificate], check=True)
    http = {"addr": address, "tls": {"certificate": str(certificate), "key": str(key)}}
    config.write_text(json.dumps({"version": "0.1", "storage": "inmemory", "http": http}))
    storage.write_text(f'[storage]\ndriver = "vfs"\ngraphroot = "{tmp_path}/graph"\nrunroot = "{tmp_path}/run"')
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    monkeypatch.setenv("CONTAINERS_STORAGE_CONF", str(storage))

    def is_listening() -> bool:
        with socket.socket() as client:
            return not client.connect_ex(("127.0.0.1", port))

    with subprocess.Popen(["docker-registry", "serve", config]) as server:
        try:
            until(is_listening)
            yield address
        finally:
            server.kill()


class Publisher:
    """Builds and publishes empty images."""

    def __init__(self, folder: Path, registry: str) -> None:
        self._folder, self._registry = folder, registry
        shutil.copytree(ROOT / "scripts", folder / "scripts")

    def check_out(self, number: str) -> None:
        self._number, self._files = number, self._folder / "dist" / f"caveau-{number}+g2"
        (self._folder / "version.py").write_text(f"RELEASE = '{number}'\nversion = lambda: '{number}+g2'")
        self._files.mkdir(parents=True, exist_ok=True)
        for name in (f"caveau-{number}-py3-none-any.whl", f"caveau-{number}.tar.gz"):
            (self._files / name).touch()

    def build(self, architecture: str) -> None:  # Each build differs by its time.
        (archive := self._files / f"{self._files.name}-image-{architecture}.tar").unlink(missing_ok=True)
        container = subprocess.check_output(["buildah", "from", "scratch"], text=True).strip()
        label = f"--label=org.opencontainers.image.version={self._number}+g2"
        subprocess.run(["buildah", "config", f"--arch={architecture}", label, container], check=True)
        subprocess.run(["buildah", "commit", "--format=docker", container, f"docker-archive:{archive}"], check=True)

    def publish(self) -> tuple[int, dict[str, str]]:
        command = [sys.executable, self._folder / "scripts" / "publish.py", f"--image={self._registry}/Owner/Caveau"]
        return subprocess.run(command).returncode, self.digests(self._number)

    def digests(self, tag: str) -> dict[str, str]:
        accept = {"Accept": "application/vnd.docker.distribution.manifest.list.v2+json"}
        request = urllib.request.Request(f"https://{self._registry}/v2/owner/caveau/manifests/{tag}", headers=accept)
        with urllib.request.urlopen(request, context=ssl.create_default_context()) as response:
            return {entry["platform"]["architecture"]: entry["digest"] for entry in json.load(response)["manifests"]}


@pytest.mark.peer
@pytest.mark.slow
def test_publishing_again_adds_an_architecture_but_replaces_no_image(tmp_path, registry):
    publisher = Publisher(tmp_path, registry)
    publisher.check_out("1")
    publisher.build("amd64")
    assert publisher.publish()[0] == 0
    publisher.build("arm64")
    status, digests = publisher.publish()
    assert (status, digests.keys(), publisher.digests("latest")) == (0, {"amd64", "arm64"}, digests)
    assert publisher.publish() == (0, digests)
    publisher.build("arm64")
    assert publisher.publish() == (1, digests)


@pytest.fixture
def denying_registry(registry: str, tmp_path: Path) -> Iterator[str]:
    """A registry that denies reading a manifest that does not exist, as GitHub's does for a new package."""
    port, config = free_port(), tmp_path / "Caddyfile"
    denial = json.dumps({"errors": [{"code": "DENIED", "message": "requested access to the resource is denied"}]})
    config.write_text(f"""
        {{
            admin off
            auto_https off
        }}
        :{port} {{
            bind 127.0.0.1
            tls {tmp_path}/certificate {tmp_path}/key
            reverse_proxy /v2/*/*/manifests/* https://{registry} {{
                @missing status 404
                handle_response @missing {{
                    respond `{denial}` 403
                }}
            }}
            reverse_proxy https://{registry}
        }}
    """)
    with subprocess.Popen(
        [find("caddy"), "run", f"--config={config}"], env=os.environ | {"HOME": str(tmp_path)}
    ) as proxy:
        until(lambda: socket.create_connection(("127.0.0.1", port)).close() is None, ignoring=OSError)
        yield f"127.0.0.1:{port}"
        proxy.kill()


@pytest.mark.peer
@pytest.mark.slow
def test_latest_is_the_highest_release_of_a_new_package(tmp_path, denying_registry):
    publisher = Publisher(tmp_path, denying_registry)
    for number, highest in (("1.9", "1.9"), ("1.10", "1.10"), ("1.9.1", "1.10")):
        publisher.check_out(number)
        publisher.build("amd64")
        assert publisher.publish()[0] == 0
        assert publisher.digests("latest") == publisher.digests(highest)


def test_stale_build_files_are_not_included_in_the_wheel(tmp_path):
    (tmp_path / "pyproject.toml").write_text('[project]\nname = "a"\nversion = "1"\n[tool.setuptools]\npy-modules = []')
    (tmp_path / "build" / "lib").mkdir(parents=True)
    (tmp_path / "build" / "lib" / "old.py").touch()
    make = "import build_backend; print(build_backend.build_wheel('.'))"
    run = subprocess.run([sys.executable, "-W", "ignore", "-c", make], cwd=tmp_path, capture_output=True, text=True,
                         env=os.environ | {"PYTHONPATH": str(ROOT / "scripts")}, check=True)  # fmt: skip
    with zipfile.ZipFile(tmp_path / run.stdout.splitlines()[-1]) as wheel:
        assert "old.py" not in wheel.namelist()


@pytest.mark.parametrize(
    ("minor", "glibc", "compiler", "skip", "stops"),
    [
        (15, "2.36", None, "", True),
        (14, "2.36", None, "", False),
        (15, "2.39", None, "", False),
        (15, "2.36", "/usr/bin/cc", "", False),
        (15, "2.36", None, "1", False),
    ],
)
def test_the_build_stops_only_if_a_library_needs_a_missing_compiler(monkeypatch, minor, glibc, compiler, skip, stops):
    # Once setuptools is imported, looking for pip issues a warning, which would fail later tests in this process.
    for name in ("setuptools", "setuptools.build_meta"):
        monkeypatch.setitem(sys.modules, name, SimpleNamespace(build_meta=None))
    check = runpy.run_path(str(ROOT / "scripts" / "build_backend.py"))["_check_compiler"]
    messages = []
    with monkeypatch.context() as patch:
        patch.setattr("platform.libc_ver", lambda: ("glibc", glibc))
        patch.setattr("shutil.which", lambda _: compiler)
        patch.setenv("CAVEAU_SKIP_COMPILER_CHECK", skip)
        patch.setattr(sys, "exit", messages.append)
        patch.setattr(sys, "version_info", (3, minor, 0))
        check()
    assert bool(messages) == stops
