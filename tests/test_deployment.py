"""The image and the compose file agree with each other, with the configuration and with the server.

Nothing is built here. tests/helm has the tests of the chart.
"""

import json
import os
import re
import signal
import tomllib
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from typing import Any

import caveau
import pytest
import yaml
from caveau.server.access.policy.parse import CAPABILITIES
from caveau.server.cluster.settings import Settings
from caveau.server.process.process import DRAIN_SECONDS
from caveau.testing import Server
from caveau.tests.helm.rendered import config

ROOT = Path(caveau.__file__).parent
DATA, PORT = "/var/lib/caveau", 8200


# The image


@pytest.fixture(scope="module")
def dockerfile() -> list[tuple[str, str]]:
    """Instructions and their arguments."""
    text = re.sub(r"(?m)^#.*\n", "", (ROOT / "Dockerfile").read_text()).replace("\\\n", " ")
    return [tuple(line.split(maxsplit=1)) for line in text.splitlines() if line]


def last_argument(dockerfile: list[tuple[str, str]], name: str) -> str:
    """Return the argument of the last instruction called ``name``."""
    return [argument for instruction, argument in dockerfile if instruction == name][-1]


def test_the_image_keeps_its_data_in_a_volume(dockerfile):
    assert last_argument(dockerfile, "VOLUME") == DATA
    assert last_argument(dockerfile, "EXPOSE") == str(PORT)
    assert last_argument(dockerfile, "STOPSIGNAL") == "SIGTERM"


def test_the_image_has_a_supported_python(dockerfile):
    bases = [argument.split()[0] for instruction, argument in dockerfile if instruction == "FROM"]
    version = (ROOT / ".python-version").read_text().strip()
    assert bases == [f"python:{version}-slim", "scratch"]
    requires = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["requires-python"]
    assert requires == f">={version}"


def test_the_image_installs_the_pinned_runtime(dockerfile):
    text = " ".join(argument for _, argument in dockerfile)
    assert "--require-hashes -r requirements-runtime.lock" in text


def test_a_server_is_healthy_if_it_responds(dockerfile, monkeypatch):
    """The health check works with TLS, on any port, and while the server is sealed."""
    (script,) = json.loads(last_argument(dockerfile, "HEALTHCHECK").partition("CMD ")[2])
    spec = spec_from_file_location("healthy", ROOT / "docker" / Path(script).name)
    check = module_from_spec(spec)
    spec.loader.exec_module(check)
    monkeypatch.setattr(check, "TIMEOUT_SECONDS", 120)
    with Server("-dev-tls") as server:
        process = Path("/proc", str(server._process.pid))
        assert process in check.server_processes()
        addresses = check.listening_addresses(process)
        assert f"https://{addresses[0][1]}:{addresses[0][2]}" == server.address
        assert check.is_responding(*addresses[0])
        server.seal()
        assert check.is_responding(*addresses[0])
        os.kill(server._process.pid, signal.SIGSTOP)
        os.waitid(os.P_PID, server._process.pid, os.WSTOPPED)
        monkeypatch.setattr(check, "TIMEOUT_SECONDS", 0.2)
        assert not check.is_responding(*addresses[0])
        os.kill(server._process.pid, signal.SIGCONT)
    assert not check.is_responding(*addresses[0])


def test_the_build_context_has_exactly_the_needed_files():
    allowed = {line[1:] for line in (ROOT / ".dockerignore").read_text().splitlines() if line.startswith("!")}
    folders = {file.parent.name for file in ROOT.glob("*/__init__.py")} - {"tests", "benchmarks"}
    files = {
        "__init__.py",
        "__main__.py",
        "version.py",
        "py.typed",
        "pyproject.toml",
        "setup.py",
        "requirements-runtime.lock",
        "LICENSE",
        "docker/collect.sh",
        "docker/entrypoint.sh",
        "docker/healthy.py",
        "scripts/build_backend.py",
        "systemd",
    }
    commit = {".git/HEAD", ".git/packed-refs", ".git/refs/heads"}
    assert allowed == folders | files | commit


# The compose file


@pytest.fixture(scope="module")
def compose() -> dict[str, Any]:
    return yaml.safe_load((ROOT / "docker-compose.yml").read_text())


def test_the_compose_file_fits_the_image_and_the_configuration(compose, dockerfile, tmp_path):
    service = compose["services"]["caveau"]
    mounts = {volume.split(":")[1]: volume.split(":")[0] for volume in service["volumes"]}
    assert mounts.pop(DATA) in compose["volumes"]
    assert mounts.pop("/run/caveau") == compose["services"]["keys"]["volumes"][0].partition(":")[0]
    ((container_path, host_path),) = mounts.items()
    server_config = config((ROOT / host_path).read_text(), tmp_path)
    assert container_path == f"/etc/caveau/{Path(host_path).name}"  # which the entry point looks for
    assert server_config.storage.type == "raft"
    assert server_config.storage.options["path"].startswith(DATA)
    assert server_config.listeners[0].address == f"0.0.0.0:{PORT}"


@pytest.mark.parametrize(
    "file", ["installer/caveau.hcl", "docker/caveau.hcl", "docs/server.md", "helm/caveau/templates/_config.tpl"]
)
def test_the_first_administrator_may_do_everything(file):
    (listed,) = re.findall(r'path \\"\*\\" { capabilities = \[(.*?)\]', (ROOT / file).read_text())
    assert set(re.findall(r"\w+", listed)) == CAPABILITIES - {"deny", "recover"}


def test_clear_text_stays_on_the_host(compose, tmp_path):
    service = compose["services"]["caveau"]
    assert config((ROOT / "docker" / "caveau.hcl").read_text(), tmp_path).listeners[0].tls_disable
    assert service["ports"] == [f"127.0.0.1:{PORT}:{PORT}"]


def test_the_composed_nodes_find_each_other_and_keep_their_data_apart(compose, tmp_path):
    nodes = {name: service for name, service in compose["services"].items() if "cluster" in service.get("profiles", ())}
    volumes = [service["volumes"][0] for service in nodes.values()]
    assert len(set(volumes)) == len(nodes) == 3
    server_config = config((ROOT / "docker" / "cluster.hcl").read_text(), tmp_path)
    (target,) = Settings.from_options(server_config.storage.options).retry_join
    for name, service in nodes.items():
        assert service["profiles"] == ["cluster"]
        assert target.auto_join in service["networks"]["default"]["aliases"]
        assert service["volumes"] == [f"{name}:{DATA}", "./docker/cluster.hcl:/etc/caveau/caveau.hcl:ro"]
        assert service["environment"]["VAULT_RAFT_NODE_ID"] == name
        assert service["ports"][0].startswith("127.0.0.1:")
        assert service["read_only"] is True


def test_the_postgresql_variant_publishes_only_the_servers_and_only_on_loopback(compose):
    services = {name: spec for name, spec in compose["services"].items() if "postgresql" in spec.get("profiles", ())}
    hosts = {
        name: [port.partition(":")[0] for port in spec["ports"]] for name, spec in services.items() if "ports" in spec
    }
    assert hosts == {name: ["127.0.0.1"] for name in ("server1", "server2", "server3")}
    assert {volume.partition(":")[0] for volume in services["postgres"]["volumes"]} == {"postgres", "postgres-password"}


def test_the_composed_service_is_confined_and_can_stop_gracefully(compose):
    service = compose["services"]["caveau"]
    assert service["read_only"] is True
    assert service["cap_drop"] == ["ALL"]
    assert "no-new-privileges:true" in service["security_opt"]
    assert int(service["stop_grace_period"].removesuffix("s")) > DRAIN_SECONDS
