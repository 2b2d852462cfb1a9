"""The commands of "Back up and restore with Docker Compose", with one Docker daemon for each machine.

The Dockerfile's first stage needs a registry, so busybox and mounts of this checkout and its Python replace it.
"""

import json
import os
import re
import resource
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from caveau.tests.support.containers import ROOT
from caveau.tests.support.docker import docker_daemon
from caveau.tests.support.tools import find

pytestmark = [pytest.mark.peer, pytest.mark.slow, pytest.mark.long]

PYTHON = Path(sys.executable).resolve()
CAVEAU = "docker compose exec caveau caveau"
LOGIN = f"{CAVEAU} login -no-print -method=userpass username=admin"
# The Dockerfile runs "install -d", which the busybox of Debian 12 lacks.
INSTALL = """#!/bin/sh -e
while getopts dm:o:g: flag; do case $flag in m) mode=$OPTARG ;; o) user=$OPTARG ;; g) group=$OPTARG ;; esac; done
shift $((OPTIND - 1))
mkdir -p "$@"
chmod "$mode" "$@"
chown "${user:-0}:${group:-0}" "$@"
"""


def documented_commands() -> list[str]:
    section = (ROOT / "docs/docker.md").read_text().split("### Back up and restore with Docker Compose\n")[1]
    return re.findall(r"(?s)```sh\n(.*?)```", section.partition("\n#")[0])


def write_first_stage(image: Path) -> None:
    """Write what ``docker/collect.sh`` would, except for the files that are mounted."""
    for name in ("bin", "sbin", "etc", "tmp", "usr/local/bin", "opt/caveau/bin"):
        (image / name).mkdir(parents=True)
    busybox = shutil.copy(find("busybox"), image / "bin/busybox")
    for name in set(subprocess.check_output([busybox, "--list"], text=True).split()) - {"busybox", "install"}:
        (image / "bin" / name).symlink_to("busybox")
    (image / "bin/install").write_text(INSTALL)
    (image / "bin/install").chmod(0o755)
    (image / "etc/passwd").write_text("root:x:0:0:root:/root:/bin/sh\n")
    (image / "etc/group").write_text("root:x:0:\n")
    venv = image / "opt/caveau"
    (venv / "pyvenv.cfg").write_text(f"home = {PYTHON.parent}\n")
    (venv / "lib").symlink_to(Path(sys.prefix, "lib"))
    (venv / "bin/python").symlink_to(PYTHON)
    script = shutil.copy(Path(sys.executable).with_name("caveau"), venv / "bin/caveau")
    script.write_text(script.read_text().replace("#!", "#!/opt/caveau/bin/python\n#", 1))


def write_clone(clone: Path) -> None:
    shutil.copytree(ROOT / "docker", clone / "docker")
    shutil.copy(ROOT / "docker-compose.yml", clone)
    (clone / ".env").write_text(f"CAVEAU_MEMLOCK={resource.getrlimit(resource.RLIMIT_MEMLOCK)[1]}\n")
    write_first_stage(clone / "image")
    last_stage = (ROOT / "Dockerfile").read_text().rpartition("\nFROM ")[2]
    (clone / "Dockerfile").write_text(f"FROM scratch AS build\nCOPY image /image\nFROM {last_stage}")
    libraries = ("/lib", "/lib64", "/usr/lib", f"{sys.base_prefix}/lib", f"{sys.prefix}/lib")
    paths = {str(path) for path in (ROOT, PYTHON, *libraries) if Path(path).exists()}
    server = {
        "volumes": [f"{path}:{path}:ro" for path in sorted(paths)],
        "ulimits": {"nofile": min(65536, resource.getrlimit(resource.RLIMIT_NOFILE)[1])},
        "healthcheck": {"interval": "2s", "retries": 100},  # Before Docker 25, the first check takes a whole interval.
    }
    (clone / "docker-compose.override.yml").write_text(json.dumps({"services": {"caveau": server}}))


@contextmanager
def machine(home: Path) -> Iterator[Callable[[str], str]]:
    """Yield a function that runs shell commands in the machine's clone, and returns their output."""
    with docker_daemon() as variables:
        write_clone(home / "caveau")
        environment = os.environ | variables | {"HOME": str(home), "DOCKER_BUILDKIT": "0"}  # BuildKit needs a plugin.

        def run(commands: str) -> str:
            result = subprocess.run(
                ["sh", "-exc", commands], cwd=home / "caveau", env=environment, stdin=subprocess.DEVNULL,
                capture_output=True, text=True, timeout=300,
            )  # fmt: skip
            assert result.returncode == 0, result.stdout + result.stderr
            return result.stdout

        yield run


def test_the_documented_steps_restore_a_secret_on_a_new_machine(tmp_path: Path) -> None:
    save_keys, save_snapshots, restore = documented_commands()
    old_home, new_home = tmp_path / "old", tmp_path / "new"
    with machine(old_home) as old:
        old("docker compose build; docker compose up -d --wait")
        old(save_keys)
        old(f"{LOGIN} password=@/run/caveau/admin.password")
        old(f"{CAVEAU} kv put -mount=secret wifi password=hunter2")
        old(save_snapshots)

    shutil.copytree(old_home / "snapshots", new_home / "snapshots")
    shutil.copy(old_home / "caveau-keys.tar", new_home)
    newest = max(file.name for file in (new_home / "snapshots").glob("*.snap"))
    with machine(new_home) as new:
        new(restore.replace("FILE.snap", newest))
        for step in ("true", "docker compose down; docker compose up -d --wait"):
            new(f"{step}; {LOGIN} password=@/run/caveau/admin.password")
            assert new(f"{CAVEAU} kv get -mount=secret -field=password wifi") == "hunter2"
