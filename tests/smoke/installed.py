"""A server in one of the forms in which users run it, and a shell next to it that has its ``caveau`` command."""

import contextlib
import os
import re
import resource
import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from caveau.tests.installer.machine import TIMEOUT_SECONDS, Machine
from caveau.tests.support.waiting import until

_START_TIMEOUT_SECONDS = 120
_PRELUDE = """
exec 2>&1
work=$(mktemp -d)
trap 'kill $background 2>/dev/null || :; wait; rm -rf "$work"' EXIT
cd "$work"
python=$(dirname "$(readlink -f "$(command -v caveau)")")/python
eventually() { for _ in $(seq 200); do "$@" >/dev/null 2>&1 && break; sleep 0.3; done; "$@"; }
fetch() {
    SSL_CERT_FILE=${VAULT_CACERT:-} "$python" -c \
        'import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1]).read().decode())' "$VAULT_ADDR$1"
}
"""


@dataclass
class Installed:
    """``shell`` is the command that takes a script, and ``config`` is the server's configuration file on this host."""

    shell: Sequence[str]
    config: Path
    restart_server: Callable[[], object]
    has_extras: bool = True  # as the development environment
    variables: dict[str, str] = field(default_factory=dict)

    def run(self, script: str, stdin: bytes = b"") -> str:
        """Run a script in a temporary directory, and return its output. It fails at the first command that fails.

        Processes whose IDs are in ``$background`` are stopped afterwards.
        """
        exports = "".join(f"export {name}={value}\n" for name, value in self.variables.items())
        command = [*self.shell, f"set -e\n{exports}{_PRELUDE}{script}"]
        result = subprocess.run(command, input=stdin, capture_output=True, timeout=TIMEOUT_SECONDS)
        output = (result.stdout + result.stderr).decode(errors="replace")
        if result.returncode:
            raise RuntimeError(f"{script}\nexits with {result.returncode}:\n{output[-3000:]}")
        return output

    def run_with_extra(self, script: str, expected: str) -> None:
        """Run a script that needs an extra. Without the extras, it must fail with the command that adds them."""
        if self.has_extras:
            assert expected in self.run(script)
        else:
            with pytest.raises(RuntimeError, match=r"docker\s+build\s+--build-arg\s+'PACKAGES="):
                self.run(script)

    def wait(self) -> None:
        until(lambda: self.run("caveau read -format=raw sys/health"), _START_TIMEOUT_SECONDS, ignoring=RuntimeError)

    def log_in(self, password: str) -> None:
        self.wait()
        login = "caveau login -no-store -token-only -method=userpass username=admin password=-"
        token = until(lambda: self.run(login, password.encode()), _START_TIMEOUT_SECONDS, ignoring=RuntimeError)
        self.variables["VAULT_TOKEN"] = token.strip()

    def restart(self) -> None:
        self.restart_server()
        self.wait()

    @contextlib.contextmanager
    def configured(self, settings: str) -> Iterator[None]:
        """Run the server with additional settings during the block."""
        original = self.config.read_text()
        try:
            self.config.write_text(f"{original}\n{settings}\n")
            self.restart()
            yield
        finally:
            self.config.write_text(original)
            self.restart()

    @contextlib.contextmanager
    def network(self) -> Iterator[None]:
        """Move this thread into the server's network namespace, so that the peers it starts share 127.0.0.1 with it."""
        wanted = self.run("readlink /proc/self/ns/net").strip()
        with open("/proc/thread-self/ns/net") as own, _find_namespace(wanted).open() as other:
            os.setns(other)
            try:
                yield
            finally:
                os.setns(own)


def _find_namespace(name: str) -> Path:
    for link in sorted(Path("/proc").glob("[0-9]*"), key=lambda process: int(process.name)):
        with contextlib.suppress(OSError):  # The process has exited.
            if os.readlink(link / "ns/net") == name:
                return link / "ns/net"
    raise LookupError(name)


@contextlib.contextmanager
def composed(image: str, source: Path, directory: Path) -> Iterator[Installed]:
    """Run ``image`` with the docker-compose.yml of the checkout ``source``."""
    shutil.copytree(source / "docker", directory / "docker")
    text = (source / "docker-compose.yml").read_text()
    # A daemon that runs in a sandbox cannot raise the hard limit that it inherits.
    text = text.replace("nofile: 65536", f"nofile: {min(65536, resource.getrlimit(resource.RLIMIT_NOFILE)[1])}")
    (directory / ".env").write_text(f"CAVEAU_MEMLOCK={resource.getrlimit(resource.RLIMIT_MEMLOCK)[1]}\n")
    (directory / "docker-compose.yml").write_text(text.replace("image: caveau\n", f"image: {image}\n"))

    def compose(*arguments: str) -> str:
        command = ["docker", "compose", f"--project-name=caveau-smoke-{os.getpid()}", *arguments]
        return subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, text=True, check=True).stdout

    try:
        compose("up", "--detach", "--no-build")
        shell = "docker", "exec", "--interactive", compose("ps", "--quiet", "caveau").strip(), "sh", "-c"
        installed = Installed(shell, directory / "docker/caveau.hcl", lambda: compose("restart", "caveau"))
        installed.has_extras = bool(installed.run("echo $CAVEAU_IMAGE_PACKAGES").strip())
        installed.variables["VAULT_ADDR"] = "http://127.0.0.1:8200"
        installed.log_in(installed.run("cat /run/caveau/admin.password"))
        yield installed
    finally:
        print(compose("logs", "--tail=50"))  # shown if the start fails
        compose("down", "--volumes")


@contextlib.contextmanager
def service(executable: Path, directory: Path) -> Iterator[Installed]:
    """Run ``executable setup`` on a machine with systemd."""
    with Machine(directory / directory.name) as machine:  # Its name must be unique, because it names a control group.
        (password,) = re.findall(r"(?m)^Password +(\S+)$", machine.run(executable, "setup", "-yes"))
        installed = Installed(
            [*machine.enter(), "env", "-i", "HOME=/root", "sh", "-lc"],
            Path(f"/proc/{machine.init_pid()}/root/etc/caveau/caveau.hcl"),
            lambda: machine.run("sh", "-c", "systemctl reset-failed caveau; systemctl restart caveau"),
        )
        installed.log_in(password)
        yield installed
