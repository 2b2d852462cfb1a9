"""Runs a subset of the tests against dependency versions other than the locked ones.

    other_releases.py oldest            # the oldest that pyproject.toml allows; CI runs this for each change
    other_releases.py newest untested   # the latest releases, including those that pyproject.toml does not allow yet

CI does not use the newest versions, because a new release of a library must not block an unrelated change.
"""

import os
import re
import subprocess
import sys
import tomllib
from importlib.metadata import distributions
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[1]
TESTS = [
    "tests/common/host/test_library_parts.py",
    "tests/framework/clients/test_http_client.py",
    "tests/server/http",
    "tests/server/events",
    "tests/server/telemetry",
    "tests/server/snapshots/test_schedule.py",
    "tests/storage/sqlite/test_store.py",
    "tests/storage/raft/consensus/test_raft.py",
    "tests/storage/raft/test_cluster.py",
    "tests/storage/raft/transport/test_codec.py",
    "tests/engines/transit/test_encryption.py",
    "tests/engines/transit/test_batch_fast_path.py",
    "tests/engines/pki/test_der.py",
    "tests/engines/test_rsa_keys.py",
    "tests/engines/transit/test_sign_routes.py",
    "tests/engines/pki/test_issue_routes.py",
    "tests/engines/pki/test_cel.py",
    "tests/engines/pki/acme/test_network.py",
    "tests/engines/pki/acme/test_jws.py",
    "tests/auth/test_userpass.py",
    "tests/auth/test_jwt.py",
    "tests/auth/test_kubernetes.py",
    "tests/auth/test_cert.py",
]
"""Together, these tests use the dependencies that most servers load. They omit database drivers, LDAP and the like."""


def requirements(kind: str) -> list[str]:
    """Return the requirement specifiers for the "oldest" or "newest" allowed versions, or for the "untested" ones (the
    newest, ignoring upper bounds).
    """
    allowed: list[str] = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    unbounded = [re.sub(r",<[\d.]+", "", requirement) for requirement in allowed]
    return {
        "oldest": [requirement.replace(">=", "==") for requirement in unbounded],
        "newest": allowed,
        "untested": unbounded,
    }[kind]


def install(kind: str, target: Path) -> None:
    """Install the dependencies into ``target``, which takes precedence over the locked versions.

    For "oldest", transitive dependencies stay at their locked versions so that the run is reproducible.
    """
    file = target.with_suffix(".txt")
    file.write_text("\n".join(requirements(kind)))
    options = ["--quiet", "--target", str(target), "-r", str(file), *(["--no-deps"] if kind == "oldest" else [])]
    uv = [sys.executable, "-m", "uv", "pip", "install", "--python", sys.executable, *options]
    if subprocess.run(uv).returncode:  # uv ignores pip's settings, such as a mirror
        subprocess.run([sys.executable, "-m", "pip", "install", *options], check=True)


def versions(directory: str) -> set[str]:
    """Return "name version" for each distribution installed in a directory."""
    return {f"{distribution.name.lower()} {distribution.version}" for distribution in distributions(path=[directory])}


def main(*kinds: str) -> int:
    locked = next(path for path in sys.path if path.endswith("site-packages"))
    tested, failed = versions(locked), False
    with TemporaryDirectory() as directory:
        for kind in kinds:
            target = Path(directory, kind)
            try:
                install(kind, target)
            except subprocess.CalledProcessError:
                print(f"The {kind} releases cannot be installed together.")
                failed = True
                continue
            new_versions = versions(str(target)) - tested
            names = ", ".join(sorted(new_versions))
            print(f"The {kind} releases: {names or 'tested already'}", flush=True)
            if not new_versions:
                continue
            tested |= new_versions
            command = [ROOT / "scripts/test", "all", *TESTS]
            if subprocess.run(command, cwd=ROOT, env=os.environ | {"PYTHONPATH": str(target)}).returncode:
                print(f"TESTS FAIL WITH THE {kind.upper()} RELEASES: {names}.", flush=True)
                failed = True
    return int(failed)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
