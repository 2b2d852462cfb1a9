"""Measure what ``caveau sync -watch`` costs with 30 projects, and how long a rotation takes to arrive.

    python benchmarks/sync.py            # about five minutes
    python benchmarks/sync.py --quick    # checks every five seconds instead of every minute

README.md in this directory describes what is measured and how.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from caveau.testing import Server
from machine import describe_machine
from servers import anonymous_memory

_PROJECTS, _FIELDS, _IDLE_PASSES = 30, 20, 3
_PASSES_PER_DAY = 1440
_PROJECT = """\
command = ["cp", ".env", "applied"]
file = [{{path = ".env", secret = "{0}"}}, {{path = "app.conf", secret = "{0}", template = "app.tpl"}}]
"""


def write_secrets(server: Server, value: str) -> None:
    fields = {f"FIELD_{number}": f"{value}-{number:032}" for number in range(_FIELDS)}
    server.seed({f"secret/nas/project-{number}": fields for number in range(_PROJECTS)})


def set_up(server: Server, directory: Path) -> list[str]:
    """Join the server and add the projects. Returns the command of the single-file client."""
    client = [sys.executable, "-I", "-S", str(directory / "client")]
    os.environ.update(server.environment, CAVEAU_MACHINES_DIR=str(directory / "machines"))
    subprocess.check_output([sys.executable, "-m", "caveau", "write-client", client[-1]])
    write_secrets(server, "first")
    code = subprocess.check_output([*client, "machine", "add", "-field=join_code", "-read=secret/nas/", "nas"])
    subprocess.check_output([*client, "machine", "join", f"-ca-cert={os.environ['VAULT_CACERT']}"], input=code)
    for number in range(_PROJECTS):
        (project := directory / f"project-{number}").mkdir()
        (project / "caveau.toml").write_text(_PROJECT.format(f"secret/nas/{project.name}"))
        (project / "app.tpl").write_text("password: {{ .FIELD_0 | toJSON }}\n")
        subprocess.check_output([*client, "sync", "add"], cwd=project)
    return client


def measure(server: Server, directory: Path, interval: int) -> list[tuple[str, float, float]]:
    """Return the name, the value and the target of each figure."""
    client, log = set_up(server, directory), directory / "audit.log"
    server.write("sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    with subprocess.Popen([*client, "sync", "-watch", f"-interval={interval}"], stdout=subprocess.DEVNULL) as service:
        try:
            time.sleep(3)  # just after the first pass, which is the worst time for a rotation
            size = log.stat().st_size
            time.sleep(_IDLE_PASSES * interval)
            bytes_per_pass, start = (log.stat().st_size - size) / _IDLE_PASSES, time.monotonic()
            write_secrets(server, "second")
            while sum("second" in file.read_text() for file in directory.glob("*/applied")) < _PROJECTS:
                if time.monotonic() - start > 10 * interval:
                    raise TimeoutError("the rotation did not arrive")
                time.sleep(0.2)
            return [
                ("Private memory after the rotation, MB", anonymous_memory(service.pid) / 1e6, 25),
                ("Audit log per day, MB", bytes_per_pass * _PASSES_PER_DAY / 1e6, 20),
                ("Rotation of all projects, s", time.monotonic() - start, interval + 10),
            ]
        finally:
            service.terminate()


def main() -> int:
    parser = argparse.ArgumentParser(description="Measure caveau sync with 30 projects.")
    parser.add_argument("--quick", action="store_true", help="check every five seconds")
    parser.add_argument("--check", action="store_true", help="exit with 1 if a target is missed")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the projects under DIR")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as name, Server("-dev-tls") as server:
        print("  ".join(f"{key}={value}" for key, value in describe_machine(Path(name)).items()))
        figures = measure(server, Path(name), 5 if options.quick else 60)
    for label, value, target in figures:
        print(f"{label}: {value:.1f} (target: {target})")
    return int(options.check and any(value > target for _, value, target in figures))


if __name__ == "__main__":
    sys.exit(main())
