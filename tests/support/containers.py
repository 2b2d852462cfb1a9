"""Runs the services of a compose file without Docker, using Linux namespaces. Requires root.

Each service gets a network namespace on a bridge, its own read-only root file system, and a hosts file with the other
services. Mounts, environment, user and capabilities come from the compose file and the Dockerfile. The container holds
this machine's files and this checkout instead of the image.
"""

import contextlib
import json
import os
import re
import resource
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml
from caveau.tests.support.tools import require_namespaces
from caveau.tests.support.waiting import until

ROOT = Path(__file__).parents[2]
_DOCKER_CAPABILITIES = (
    ",+chown,+dac_override,+fowner,+fsetid,+kill,+setgid,+setuid,+setpcap,+net_bind_service,+net_raw,+sys_chroot"
    ",+mknod,+audit_write,+setfcap"
)
"""Docker's default capabilities for a container."""
_HIDDEN_DIRECTORIES = [name for name in ("home", "root") if Path(sys.executable).resolve().parts[1] != name]
"""Host directories that the image lacks. They are hidden with overlayfs whiteouts (character devices 0:0)."""


class Image:
    """The process settings from the last stage of a Dockerfile."""

    def __init__(self, dockerfile: str) -> None:
        stage = dockerfile.rpartition("\nFROM ")[2].replace("\\\n", " ")
        lines = [line.split(maxsplit=1) for line in stage.splitlines()[1:] if line and line[0].isupper()]
        instructions = dict(lines)
        self.entrypoint: list[str] = json.loads(instructions["ENTRYPOINT"])
        self.command: list[str] = json.loads(instructions.get("CMD", "[]"))
        self.steps = [step for name, step in lines if name == "RUN" and not step.startswith("apt-get")]
        self.files = [step.split() for name, step in lines if name == "COPY" and not step.startswith("--from")]
        self.user: str = instructions["USER"]
        self.homes = {"0": "/root"} | dict(re.findall(r"echo \w+:x:(\d+):\d+::([^:]+):", " ".join(self.steps)))
        self.directory: str = instructions["WORKDIR"]
        self.environment = {
            "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
        }
        for pair in shlex.split(instructions["ENV"]):
            name, _, value = pair.partition("=")
            self.environment[name] = value.replace("$PATH", self.environment["PATH"]).replace("$PACKAGES", "")


class Service:
    """One container."""

    def __init__(self, composition: Composition, name: str, spec: dict[str, Any], address: str) -> None:
        self.name, self.spec, self.address = name, spec, address
        self.namespace = f"{composition.prefix}-{name}"
        self.directory = composition.folder / name
        self.image = composition.image
        self.user = spec.get("user", self.image.user)
        home = self.image.homes.get(self.user.split(":")[0], "/")
        variables = spec.get("environment", {})
        self.environment = {**self.image.environment, "HOME": home} | dict(
            variables.items() if isinstance(variables, dict) else (pair.split("=", 1) for pair in variables)
        )
        self.mounts = [volume.split(":") for volume in spec.get("volumes", ())]
        self.process: subprocess.Popen[bytes] | None = None
        entrypoint, command = spec.get("entrypoint"), spec.get("command")
        if command is None:  # Overriding the entry point also discards the image's command.
            command = self.image.command if entrypoint is None else []
        self.command = [*_split_command(entrypoint or self.image.entrypoint), *_split_command(command)]
        for source, *_ in self.mounts:
            volume_dir = composition.volumes / source
            if "/" not in source and not volume_dir.exists():  # A new named volume gets the owner that the image sets.
                volume_dir.mkdir(mode=0o700)
                os.chown(volume_dir, 65532, 65532)

    @property
    def _setpriv_command(self) -> list[str]:
        """The ``setpriv`` command prefix that applies the user and capabilities of the service."""
        user, group = self.user.split(":")
        flags = [f"--reuid={user}", f"--regid={group}", "--clear-groups"]
        dropped = self.spec.get("cap_drop") == ["ALL"]
        flags += [f"--bounding-set=-all{'' if dropped else _DOCKER_CAPABILITIES}", "--inh-caps=-all"]
        if "no-new-privileges:true" in self.spec.get("security_opt", ()):
            flags.append("--no-new-privs")
        return ["setpriv", *flags]

    def _startup_script(self, volumes: Path) -> str:
        """Return a shell script that builds the root file system and executes the service in it."""
        directory, root = shlex.quote(str(self.directory)), shlex.quote(str(self.directory / "root"))
        repository = shlex.quote(str(ROOT))
        lines = [
            "set -e",
            f"mkdir -p {directory} && mount -t tmpfs tmpfs {directory} && mkdir {directory}/upper {directory}/work "
            f"{root}",
            *(f"mknod {directory}/upper/{name} c 0 0" for name in _HIDDEN_DIRECTORIES),
            f"mount -t overlay overlay -o lowerdir=/,upperdir={directory}/upper,workdir={directory}/work {root}",
            f"mkdir -p {root}/opt/caveau/bin {root}{self.image.directory} {root}{repository}",
            f"ln -s {shlex.quote(str(Path(sys.executable).parent / 'caveau'))} {root}/opt/caveau/bin/caveau",
            *(f"cp {repository}/{source} {root}{target}" for source, target in self.image.files),
            *(f"chroot {root} sh -ec {shlex.quote(step)}" for step in self.image.steps),
        ]
        for path in self.spec.get("tmpfs", ()):
            target, _, options = path.partition(":")
            lines.append(f"mount -t tmpfs -o {options} tmpfs {root}{target}")
        lines += [f"mkdir -p {root}{repository}", f"mount --bind -o ro {repository} {root}{repository}"]
        for source, target, *options in self.mounts:
            host_path = shlex.quote(str(volumes / source if "/" not in source else ROOT / source))
            if Path(host_path).is_file():
                lines.append(f"mkdir -p {root}{Path(target).parent} && touch {root}{target}")
            else:
                lines.append(f"mkdir -p {root}{target}")
            lines.append(f"mount --bind {host_path} {root}{target}")
            if options == ["ro"]:
                lines.append(f"mount -o remount,bind,ro {root}{target}")
        for file in ("hosts", "host.conf", "resolv.conf"):
            lines.append(f"if [ -e {root}/etc/{file} ]; then mount --bind /etc/{file} {root}/etc/{file}; fi")
        lines += [f"mount --rbind /dev {root}/dev", f"mount -t proc proc {root}/proc"]
        if self.spec.get("read_only"):
            lines.append(f"mount -o remount,ro {root}")
        if limits := self.spec.get("ulimits"):
            files = min(limits["nofile"], resource.getrlimit(resource.RLIMIT_NOFILE)[1])  # cannot exceed the hard limit
            lines += [f"ulimit -c {limits['core']}", f"ulimit -n {files}"]
        lines.append(f"cd {root}{self.image.directory}")
        command = [
            "chroot",
            str(self.directory / "root"),
            "env",
            f"--chdir={self.image.directory}",
            *self._setpriv_command,
            *self.command,
        ]
        lines.append(f"exec {shlex.join(command)}")
        return "\n".join(lines)

    def up(self, volumes: Path, log_file: Path) -> None:
        """Start the service. ``volumes`` is the directory that contains the named volumes."""
        with log_file.open("ab") as log:
            self.process = subprocess.Popen(
                [
                    "ip",
                    "netns",
                    "exec",
                    self.namespace,
                    "unshare",
                    "--mount",
                    "sh",
                    "-c",
                    self._startup_script(volumes),
                ],
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def run(self, volumes: Path, log_file: Path) -> int:
        """Run a one-shot service to completion and return its exit code."""
        self.up(volumes, log_file)
        assert self.process is not None
        code, self.process = self.process.wait(60), None
        return code

    def stop(self) -> int:
        process, self.process = self.process, None
        if process is None:
            return 0
        process.send_signal(signal.SIGTERM)
        try:
            return process.wait(int(str(self.spec.get("stop_grace_period", "10s")).removesuffix("s")))
        except subprocess.TimeoutExpired:
            process.kill()
            return process.wait()
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # A container's processes die with its main process.

    def exec(self, *command: str) -> tuple[int, str]:
        """Run a command like ``docker compose exec``, and return its exit code and output."""
        assert self.process is not None
        result = subprocess.run(
            ["nsenter", f"--target={self.process.pid}", "--mount", "--net", "--root", *self._setpriv_command, *command],
            env=self.environment, capture_output=True, text=True,
        )  # fmt: skip
        return result.returncode, result.stdout + result.stderr


def _split_command(command: str | list[str]) -> list[str]:
    """Split a compose command into arguments and unescape ``$$``."""
    return [word.replace("$$", "$") for word in (shlex.split(command) if isinstance(command, str) else command)]


class Composition:
    """The services of one profile of a compose file.

    The profile "" selects the services that ``docker compose up`` starts. ``text`` replaces the repository's compose
    file.
    """

    def __init__(self, folder: Path, profile: str, text: str = "") -> None:
        require_namespaces()
        self.folder, self.volumes = folder, folder / "volumes"
        self.volumes.mkdir()
        self.prefix = f"cv{os.getpid()}"
        self.image = Image((ROOT / "Dockerfile").read_text())
        text = text or (ROOT / "docker-compose.yml").read_text()
        compose = yaml.safe_load(re.sub(r"\$\{\w+:-\}", '""', text))  # no variable is set
        specs = {name: spec for name, spec in compose["services"].items() if profile in spec.get("profiles", [""])}
        specs |= {name: compose["services"][name] for spec in specs.values() for name in spec.get("depends_on", ())}
        self.services = {
            name: Service(self, name, spec, f"10.87.0.{number}") for number, (name, spec) in enumerate(specs.items(), 2)
        }
        self._hosts = "127.0.0.1 localhost\n" + "".join(
            f"{service.address} {name}\n"
            for service in self.services.values()
            for name in (service.name, *service.spec.get("networks", {}).get("default", {}).get("aliases", ()))
        )

    def create_network(self) -> None:
        """Connect the services to a bridge in a separate network namespace, leaving the host's network unchanged."""
        bridge = f"{self.prefix}-bridge"
        _ip("netns", "add", bridge)
        _ip("-n", bridge, "link", "add", "br0", "type", "bridge")
        _ip("-n", bridge, "link", "set", "br0", "up")
        for service in self.services.values():
            namespace = service.namespace
            etc = Path("/etc/netns") / namespace
            etc.mkdir(parents=True)
            (etc / "hosts").write_text(self._hosts)
            (etc / "host.conf").write_text("multi on\n")
            _ip("netns", "add", namespace)
            link = f"veth{service.address.rpartition('.')[2]}"  # a service's name can be too long for an interface
            _ip("-n", bridge, "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", namespace)
            _ip("-n", bridge, "link", "set", link, "master", "br0", "up")
            _ip("-n", namespace, "address", "add", f"{service.address}/24", "dev", "eth0")
            _ip("-n", namespace, "link", "set", "eth0", "up")
            _ip("-n", namespace, "link", "set", "lo", "up")

    def up(self, *names: str) -> None:
        for name in names:
            self.services[name].up(self.volumes, self.folder / f"{name}.log")

    def down(self) -> None:
        for service in self.services.values():
            service.stop()
        for name in (*(service.namespace for service in self.services.values()), f"{self.prefix}-bridge"):
            subprocess.run(["ip", "netns", "del", name], capture_output=True)
            shutil.rmtree(Path("/etc/netns") / name, ignore_errors=True)

    def until(self, condition: Callable[[], object]) -> None:
        until(condition, problem=self.logs, unless=self._has_exited_service)

    def _has_exited_service(self) -> bool:
        return any(service.process and service.process.poll() is not None for service in self.services.values())

    def logs(self) -> str:
        return "".join(f"--- {file.name}\n{file.read_text()}" for file in sorted(self.folder.glob("*.log")))


def _ip(*arguments: str) -> None:
    result = subprocess.run(["ip", *arguments], capture_output=True, text=True)
    if result.returncode:
        raise RuntimeError(f"ip {' '.join(arguments)}: {result.stderr}")
