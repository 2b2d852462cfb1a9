"""A project's containers, and the configuration that Compose derives from its files."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from ..state import Note, digest

# Docker joins the labels with commas, which also separate the paths within a label.
_LABEL = re.compile(r"(?:^|,)com\.docker\.compose\.([\w.-]+)=(.*?)(?=,[^/,][^,]*=|$)")

_NAMESPACES = ("network_mode", "ipc", "pid")
_GO_ESCAPES = {ord(character): f"\\u{ord(character):04x}" for character in "<>&\u2028\u2029"}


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
        name = min(row["Names"].split(","), key=lambda name: "/" in name)  # A link adds a name such as "web/db".
        return cls(row["ID"], name, row["State"], row["Image"], mounts, networks, dict(labels))

    @classmethod
    def absent(cls, service: str) -> Container:
        return cls("", "", "", "", [], [], {"service": service})

    def matches(self, note: Note) -> bool:
        return (self.project, self.service) == (note.project, note.service) and note.key in (self.id, self.config_hash)

    @property
    def project(self) -> str:
        return self.labels.get("project", "")

    @property
    def config_hash(self) -> str:
        return self.labels.get("config-hash", "")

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

    @property
    def services(self) -> list[str]:
        return list(self.config.get("services", {}))

    def service(self, name: str) -> dict[str, Any]:
        return self.config.get("services", {}).get(name) or {}

    def with_service(self, name: str, service: dict[str, Any]) -> Model:
        return Model(self.config | {"services": self.config["services"] | {name: service}})

    def jobs_of(self, name: str) -> list[str]:
        """Return the services, such as migrations, that ``up`` runs to completion before it starts this one."""
        dependencies = self.service(name).get("depends_on", {})
        return [job for job, rule in dependencies.items() if rule.get("condition") == "service_completed_successfully"]

    def waiters_of(self, job: str) -> list[str]:
        """Return the services that wait for a job, directly or through other jobs."""
        waiters = reachable([job], lambda name: (each for each in self.services if name in self.jobs_of(each)))
        return sorted(waiters - {job})

    def restarts_with(self, name: str, others: Collection[str]) -> bool:
        """Return whether ``up`` restarts a service when it recreates one of the ``others``, as for ``links``."""
        dependencies = self.service(name).get("depends_on", {})
        return any(rule.get("restart") for other, rule in dependencies.items() if other in others)

    def bridge_links(self, name: str) -> set[str]:
        """Return the services that this one links to on Docker's default bridge, where a link names one container."""
        service = self.service(name)
        links = service.get("links", ()) if service.get("network_mode") in ("bridge", "default") else ()
        return {link.partition(":")[0] for link in links}

    def network_guests(self, containers: Iterable[Container], hosts: Sequence[Container]) -> list[Container]:
        """Return the containers that lose their network, or a link, when the ``hosts`` are replaced."""
        modes = {mode for host in hosts for mode in (f"service:{host.service}", f"container:{host.name}")}
        return [
            container
            for container in containers
            if self.service(container.service).get("network_mode") in modes
            or self.bridge_links(container.service).intersection(services_of(hosts))
        ]

    def replicas(self, name: str) -> int:
        return int(self.service(name).get("scale", self.service(name).get("deploy", {}).get("replicas", 1)))

    def digests(self, name: str) -> list[str]:
        """Return a digest of what Compose compares, and one of the secrets and configs, whose changes it can miss."""
        compared = [self.service(name), self._resources(name, "volumes", "networks")]
        return [digest(compared), digest(self._resources(name, "secrets", "configs"))]

    def definitions_of(self, name: str) -> list[dict[str, Any]]:
        """Return a service, and the top-level definitions that it refers to."""
        return [self.service(name), *self._resources(name, "volumes", "networks", "secrets", "configs")]

    def target(self, name: str) -> str:
        return digest(self.digests(name))

    def has_config_of(self, container: Container, others: Sequence[Container]) -> bool:
        """Return whether a container's label is Compose's hash of its service, which is a digest of the JSON.

        ``config --hash`` cannot tell. It skips ``env_file`` and the IDs of network hosts, and Compose 2.26 has hashed
        the dependencies that were selected along with the service, whereas later versions hash none.
        """
        service = _without(self.service(container.service), "build", "pull_policy", "scale")
        if "deploy" in service:
            service["deploy"] = _without(service["deploy"], "replicas")
        ids = {f"service:{other.service}": f"container:{other.id}" for other in others}
        resolved = {key: ids.get(value, value) if key in _NAMESPACES else value for key, value in service.items()}
        selected = {
            name: rule for name, rule in service.get("depends_on", {}).items() if name in container.dependencies
        }
        return any(
            _compose_hash(variant) == container.config_hash
            for base in (service, resolved)
            for omitted in ((), ("profiles",))
            for variant in (_without(base, "depends_on", *omitted), _without(base, *omitted) | {"depends_on": selected})
        )

    def has_image_of(self, container: Container) -> bool:
        """Return whether a container runs the image that its service's tag points to."""
        tag = self.service(container.service).get("image") or f"{container.project}-{container.service}"
        return bool(container.image.removesuffix(":latest") == tag.removesuffix(":latest"))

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

    def has_secret_of(self, name: str, variables: Collection[str]) -> bool:
        """Return whether Compose copies one of these variables into a service's containers as a file."""
        return any(resource.get("environment") in variables for resource in self._resources(name, "secrets", "configs"))

    def inline_contents_of(self, name: str) -> list[str]:
        return [resource["content"] for resource in self._resources(name, "configs") if "content" in resource]

    def env_files_of(self, name: str) -> list[str]:
        """Return a service's ``env_file`` entries, which only the model as written has."""
        entries = self.service(name).get("env_file") or []
        entries = [entries] if isinstance(entries, str) else entries
        return [entry if isinstance(entry, str) else entry.get("path", "") for entry in entries]

    def secret_files_of(self, name: str) -> list[str]:
        return [resource["file"] for resource in self._resources(name, "secrets", "configs") if resource.get("file")]

    def mounts(self, container: Container, path: Path, ignored_above: Path | None) -> bool:
        """Return whether a container mounts a file or a directory that contains it, unless that is above another."""
        resources = self._resources(container.service, "secrets", "configs", "volumes")
        sources = [
            *container.mounts,
            *(volume.get("source", "") for volume in self.service(container.service).get("volumes", ())),
            *(resource.get("file") or resource.get("driver_opts", {}).get("device", "") for resource in resources),
        ]
        ignored = ignored_above.resolve().parents if ignored_above else ()
        return any(map(path.is_relative_to, real_paths(filter(os.path.isabs, sources)).difference(ignored)))

    def _resources(self, name: str, *kinds: str) -> list[dict[str, Any]]:
        """Return the top-level definitions that a service refers to."""
        return [
            self.config.get(kind, {}).get(entry if isinstance(entry, str) else entry.get("source")) or {}
            for kind in kinds
            for entry in self.service(name).get(kind, ())
        ]


def _without(mapping: dict[str, Any], *keys: str) -> dict[str, Any]:
    return {key: value for key, value in mapping.items() if key not in keys}


def _compose_hash(service: dict[str, Any]) -> str:
    text = json.dumps(service, separators=(",", ":"), ensure_ascii=False)
    return digest(text.replace("$$", "$").translate(_GO_ESCAPES).encode(errors="replace"))


def real_paths(paths: Iterable[Path | str]) -> set[Path]:
    return {Path(os.path.realpath(path)) for path in paths}


def services_of(containers: Iterable[Container]) -> list[str]:
    return sorted({container.service for container in containers})


def reachable(names: Iterable[str], neighbours: Callable[[str], Iterable[str]]) -> set[str]:
    reached = set(names)
    while added := {neighbour for name in reached for neighbour in neighbours(name)} - reached:
        reached |= added
    return reached
