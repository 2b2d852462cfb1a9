"""Runs some tests with other releases of the libraries than the locked ones.

    other_releases.py oldest            # that pyproject.toml allows: CI runs this for each change
    other_releases.py newest untested   # those of today, also where pyproject.toml does not allow them yet

The newest ones can change every day, and a new release of a library must not stop a change of Caveau.
"""

from __future__ import annotations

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
    "tests/framework/test_library_parts.py",
    "tests/framework/test_http_client.py",
    "tests/server/http",
    "tests/server/events",
    "tests/server/telemetry",
    "tests/server/snapshots/test_schedule.py",
    "tests/storage/test_sqlite.py",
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
"""Together, they use all libraries that every installation has."""


def requirements(which: str) -> list[str]:
    """``which``: the "oldest" allowed releases, the "newest" ones, or the newest "untested" ones, which are not allowed
    yet."""
    allowed: list[str] = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    unbounded = [re.sub(r",<[\d.]+", "", each) for each in allowed]
    return {"oldest": [each.replace(">=", "==") for each in unbounded], "newest": allowed, "untested": unbounded}[which]


def install(which: str, target: Path) -> None:
    """Install releases into a folder, which has precedence over the locked ones. Their own requirements are locked for
    the "oldest", so that these are always the same."""
    file = target.with_suffix(".txt")
    file.write_text("\n".join(requirements(which)))
    options = ["--quiet", "--target", str(target), "-r", str(file), *(["--no-deps"] if which == "oldest" else [])]
    uv = [sys.executable, "-m", "uv", "pip", "install", "--python", sys.executable, *options]
    if subprocess.run(uv).returncode:  # it does not know pip's settings, such as a mirror
        subprocess.run([sys.executable, "-m", "pip", "install", *options], check=True)


def versions(folder: str) -> set[str]:
    return {f"{each.name.lower()} {each.version}" for each in distributions(path=[folder])}


def main(*kinds: str) -> int:
    locked = next(path for path in sys.path if path.endswith("site-packages"))
    known, failed = versions(locked), False
    with TemporaryDirectory() as folder:
        for which in kinds:
            target = Path(folder, which)
            try:
                install(which, target)
            except subprocess.CalledProcessError:
                print(f"The {which} releases cannot be installed together.")
                failed = True
                continue
            others = versions(str(target)) - known
            names = ", ".join(sorted(others))
            print(f"The {which} releases: {names or 'tested already'}", flush=True)
            if not others:
                continue
            known |= others
            command = [sys.executable, "-m", "pytest", "-q", "-n", "4", *TESTS]
            if subprocess.run(command, cwd=ROOT, env=os.environ | {"PYTHONPATH": str(target)}).returncode:
                print(f"TESTS FAIL WITH THE {which.upper()} RELEASES: {names}.", flush=True)
                failed = True
    return int(failed)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
