"""Docker's own daemon, in namespaces that have no network and disappear with all of its containers."""

import contextlib
import io
import os
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

from caveau.tests.support.tools import find, require, require_namespaces
from caveau.tests.support.waiting import until

_START_TIMEOUT_SECONDS = 120


@contextlib.contextmanager
def docker_daemon(data: Path = Path("/var/lib/docker")) -> Iterator[dict[str, str]]:
    """Yield the variables with which ``docker`` and ``docker compose`` use the daemon.

    The default ``data`` directory is in memory, and only the daemon sees it.
    """
    require("busybox", "containerd", "crun", "docker", "docker-compose", "dockerd", "tini-static")
    require_namespaces()
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "cli-plugins").mkdir()
        Path(directory, "cli-plugins/docker-compose").symlink_to(find("docker-compose"))
        variables = {"DOCKER_HOST": f"unix://{directory}/socket", "DOCKER_CONFIG": directory, "DOCKER_CONTEXT": ""}
        isolation = "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"
        command = [*isolation, "sh", Path(__file__).with_name("dockerd.sh"), directory, data]
        log = Path(directory, "log")
        with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as daemon:

            def is_ready() -> bool:
                if daemon.poll() is not None:
                    raise RuntimeError(log.read_text())
                return not subprocess.run(["docker", "ps"], env=os.environ | variables, capture_output=True).returncode

            try:
                until(is_ready, _START_TIMEOUT_SECONDS)
                yield variables
            finally:
                daemon.kill()


def import_busybox(tag: str) -> None:
    """Point ``tag`` to a new image, as a pull does. Its shell has the other commands built in."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
        tar.add(find("busybox"), "bin/sh")
    subprocess.run(["docker", "import", "-", tag], input=archive.getvalue(), capture_output=True, check=True)
