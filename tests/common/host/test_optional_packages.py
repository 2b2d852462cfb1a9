"""Installations without the packages of the extras."""

import subprocess
import sys

PACKAGES = ("asyncpg", "botocore", "cassandra", "ldap3", "msal", "pymongo", "pymysql", "pyrad", "redis")
SCRIPT = f"""
import pkgutil, sys
from importlib import import_module
sys.modules.update(dict.fromkeys({PACKAGES}))  # so that nobody can import them
import caveau.auth, caveau.engines
for kind in (caveau.auth, caveau.engines):
    for each in pkgutil.iter_modules(kind.__path__, f"{{kind.__name__}}."):
        import_module(each.name)
"""


def test_all_engines_and_auth_methods_can_be_loaded():
    """They report a missing package only when they need it."""
    result = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
