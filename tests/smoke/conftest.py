"""Runs the smoke test on each form of Caveau. See docs/development/maintaining.md, "The smoke test"."""

import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import patch

import pytest
from caveau.common.host.install_command import declared_requirements
from caveau.tests.support.containers import ROOT
from caveau.tests.support.docker import docker_daemon

from . import image
from .installed import Installed, composed, service

IMAGE = os.environ.get("CAVEAU_SMOKE_IMAGE")
EXECUTABLE = Path(os.environ.get("CAVEAU_SMOKE_COMMAND") or Path(sys.executable).with_name("caveau"))
SOURCE = Path(os.environ.get("CAVEAU_SMOKE_SOURCE") or ROOT)
_EXTRAS_NOT_IN_IMAGE = ("cel", "lab", "mssql", "otel")


def _extra_packages() -> list[str]:
    return [package for extra in _EXTRAS_NOT_IN_IMAGE for package in declared_requirements(extra)]


@pytest.fixture(scope="session")
def own_docker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp", ignore_cleanup_errors=True) as data,  # A build needs about 12 GB.
        docker_daemon(Path(data)) as variables,
        patch.dict(os.environ, variables),
        image.offline_base(SOURCE, tmp_path_factory.mktemp("base"), _extra_packages()),
    ):
        yield


@pytest.fixture(scope="session", params=["given"] if IMAGE else ["service", "plain", "extras"])
def installed(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Installed]:
    form, directory = request.param, tmp_path_factory.mktemp(request.param)
    with ExitStack() as stack:
        if form == "service":
            yield stack.enter_context(service(EXECUTABLE, directory))
            return
        if not IMAGE:
            request.getfixturevalue("own_docker")
            stack.enter_context(image.built(SOURCE, form, _extra_packages() if form == "extras" else ()))
        yield stack.enter_context(composed(IMAGE or form, SOURCE, directory))


@pytest.fixture
def shared_loopback(installed: Installed) -> Iterator[None]:
    with installed.network():
        yield
