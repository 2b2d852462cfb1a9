"""A virtual environment with a wheel of this checkout and without extras, which the system service can use in place.

``caveau setup`` would copy, compile and checksum the development environment, which takes minutes on each machine.
"""

import fcntl
import hashlib
import shutil
import subprocess
import sys
import tempfile
from functools import cache
from pathlib import Path

from caveau.tests.support.tools import require

PREFIX = Path("/opt/caveau-venv")
"""Where a ``Machine`` has the environment."""
CAVEAU, PYTHON = PREFIX / "bin/caveau", PREFIX / "bin/python"

_ROOT = Path(__file__).parents[2]
_CACHE = _ROOT / ".pytest_cache/wheel"
_NOT_SHIPPED = ":!tests", ":!docs", ":!ui", ":!benchmarks", ":!.ci", ":!*.md"


@cache
def environment() -> Path:
    """Return the environment's directory on the host. Test processes share it, until a shipped file changes."""
    require("git")
    listing = subprocess.check_output(["git", "ls-files", "-z", "-co", "--exclude-standard", *_NOT_SHIPPED], cwd=_ROOT)
    sources = {name: (_ROOT / name).read_bytes() for name in listing.decode().split("\0") if (_ROOT / name).is_file()}
    directory = _CACHE / hashlib.sha256(repr((sys.version, sources)).encode()).hexdigest()[:16]
    _CACHE.mkdir(parents=True, exist_ok=True)
    with _CACHE.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            shutil.rmtree(_CACHE)
            _install(sources, staging := _CACHE / "staging")
            staging.rename(directory)
    return directory


def _install(sources: dict[str, bytes], directory: Path) -> None:
    def uv(*arguments: str | Path) -> None:
        subprocess.run([sys.executable, "-m", "uv", "--quiet", *arguments], cwd=source, check=True, umask=0o022)

    with tempfile.TemporaryDirectory() as source:  # A build leaves files next to its sources.
        for name, content in sources.items():
            Path(source, name).parent.mkdir(parents=True, exist_ok=True)
            Path(source, name).write_bytes(content)
        uv("build", "--wheel", "--no-build-isolation", f"--python={sys.executable}")
        uv("venv", f"--python={sys.executable}", directory)
        # The service may not store bytecode, and would otherwise compile each module at every start.
        install = "pip", "install", f"--python={directory}", "--no-deps", "--compile-bytecode"
        uv(*install, "--require-hashes", "-r", "requirements-server.lock")
        uv(*install, *Path(source).glob("dist/*.whl"))
    script = directory / "bin/caveau"
    script.write_text(script.read_text().replace(str(directory), str(PREFIX)))
