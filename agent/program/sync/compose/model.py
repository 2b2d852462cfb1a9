"""A project's containers, and the configuration that Compose derives from its files."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import Any, NamedTuple

from ..state import digest

# Docker joins the labels with commas, which also separate the paths within a label.
_LABEL = re.compile(r"(?:^|,)com\.docker\.compose\.([\w.-]+)=(.*?)(?=,[^/,][^,]*=|$)")


class Container(NamedTuple):
    """``labels`` are those of Compose, without their prefix. ``mounts`` are host paths and the names of volumes."""

    id: str
    name: str
    state: str
    image: str
    mounts: list[str]
    networks: list[str]
    labels: dict[str, str]

    @classmethod
    def parse(cls, row: dict[str, str]) -> Container:
        mounts, networks, labels = row["Mounts"].split(","), row["Networks"].split(","), _LABEL.findall(row["Labels"])
        return cls(row["ID"], row["Names"], row["State"], row["Image"], mounts, networks, dict(labels))

    @property
    def service(self) -> str:
        return self.labels.get("service", "")

    @property
    def directory(self) -> Path:
        return Path(os.path.realpath(self.labels.get("project.working_dir", "/")))

    @property
    def is_active(self) -> bool:
        return self.state in ("running", "restarting", "paused")

    @property
    def files(self) -> list[Path]:
        return [self.directory / name for name in self._list("project.config_files")]

    @property
    def env_files(self) -> list[Path]:
        return [self.directory / name for name in self._list("project.environment_file")]

    @property
    def dependencies(self) -> list[str]:
        return [entry.partition(":")[0] for entry in self._list("depends_on")]

    def _list(self, label: str) -> list[str]:
        return [entry for entry in self.labels.get(label, "").split(",") if entry]


class Model(NamedTuple):
    """The output of ``compose config``, which contains secrets. It is empty if that has failed."""

    config: dict[str, Any]

    def service(self, name: str) -> dict[str, Any]:
        return self.config.get("services", {}).get(name) or {}

    def jobs_of(self, name: str) -> list[str]:
        """Return the services, such as migrations, that ``up`` runs to completion before it starts this one."""
        dependencies = self.service(name).get("depends_on", {})
        return [job for job, rule in dependencies.items() if rule.get("condition") == "service_completed_successfully"]

    def network_guests(self, containers: Iterable[Container], hosts: Iterable[Container]) -> list[Container]:
        """Return the containers that lose their network when the ``hosts`` are replaced."""
        modes = {mode for host in hosts for mode in (f"service:{host.service}", f"container:{host.name}")}
        return [container for container in containers if self.service(container.service).get("network_mode") in modes]

    def replicas(self, name: str) -> int:
        return int(self.service(name).get("scale", self.service(name).get("deploy", {}).get("replicas", 1)))

    def digests(self, name: str) -> list[str]:
        """Return a digest of what Compose compares, and one of the secrets and configs, whose changes it can miss."""
        compared = [self.service(name), self._resources(name, "volumes", "networks")]
        return [digest(compared), digest(self._resources(name, "secrets", "configs"))]

    def has_newer_image(self, container: Container) -> bool:
        """Docker lists an image by its ID once its tag has moved."""
        return container.image.startswith("sha256:") and container.image != self.service(container.service).get("image")

    def has_resources_of(self, container: Container) -> bool:
        """Compose 2.26 does not notice that a volume or a network has another name, but uses it in a new container."""
        volumes, networks = (
            {resource["name"] for resource in self._resources(container.service, kind) if "name" in resource}
            for kind in ("volumes", "networks")
        )
        return volumes <= {*container.mounts} and (container.state != "running" or networks <= {*container.networks})

    def mounts_any(self, container: Container, paths: Collection[Path], variables: Collection[str]) -> bool:
        """Return whether a container gets one of these files or variables as a file, or mounts its directory."""
        resources = self._resources(container.service, "secrets", "configs", "volumes")
        sources = [
            *container.mounts,
            *(volume.get("source", "") for volume in self.service(container.service).get("volumes", ())),
            *(resource.get("file") or resource.get("driver_opts", {}).get("device", "") for resource in resources),
        ]
        mounted = real_paths(filter(os.path.isabs, sources))
        return any(resource.get("environment") in variables for resource in resources) or any(
            path.is_relative_to(source) for path in real_paths(paths) for source in mounted
        )

    def _resources(self, name: str, *kinds: str) -> list[dict[str, Any]]:
        """Return the top-level definitions that a service refers to."""
        return [
            self.config.get(kind, {}).get(entry if isinstance(entry, str) else entry.get("source")) or {}
            for kind in kinds
            for entry in self.service(name).get(kind, ())
        ]


def real_paths(paths: Iterable[Path | str]) -> set[Path]:
    return {Path(os.path.realpath(path)) for path in paths}


def services_of(containers: Iterable[Container]) -> list[str]:
    return sorted({container.service for container in containers})


def reachable(names: Iterable[str], neighbours: Callable[[str], Iterable[str]]) -> set[str]:
    reached = set(names)
    while added := {neighbour for name in reached for neighbour in neighbours(name)} - reached:
        reached |= added
    return reached
