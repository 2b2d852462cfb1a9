"""Unused features cost a server no start-up time or memory."""

import re
import subprocess
import sys
from importlib.util import find_spec

import hvac
from caveau.tests.server.running import ServerProcess, port_of

UNUSED = """
    aiohttp aiosqlite Crypto cryptography.x509 importlib.metadata jwt psutil pysyncobj sqlalchemy
    caveau.auth caveau.clouds caveau.framework.clients.http_client caveau.framework.help
    caveau.storage.raft caveau.storage.damage.salvage caveau.storage.snapshots
    caveau.server.audit.entry caveau.server.cluster.leadership caveau.server.events caveau.server.http.ui.files
    caveau.server.identity.grants caveau.server.identity.mfa.login caveau.server.identity.oidc.routes
    caveau.server.identity.passkeys caveau.server.offline caveau.server.process.workers
    caveau.server.sys.counters caveau.server.sys.host caveau.server.sys.plugins caveau.server.sys.policies
"""
MAX_OWN_MODULES = 480
"""Loading modules is most of a start. Raise this only for one that every server needs."""


def test_a_dev_server_responds_without_importing_unused_features(tmp_path):
    run = ServerProcess(tmp_path, "-dev", "-dev-listen-address=127.0.0.1:0", whole=True, environ={"PYTHONVERBOSE": "1"})
    try:
        assert not hvac.Client(f"http://127.0.0.1:{port_of(run.started())}").sys.is_sealed()
        imported = set(re.findall(r"import '([\w.]+)'", run.log))
    finally:
        run.end()
    assert "caveau.engines.kv" in imported
    assert not imported.intersection(UNUSED.split())
    assert sum(name.startswith("caveau.") for name in imported) <= MAX_OWN_MODULES
    assert all(map(find_spec, UNUSED.split()))  # a renamed module must not pass unnoticed


def test_a_sealed_server_imports_neither_namespaces_nor_identity():
    script = "import sys, caveau.server.process.process, caveau.server.cluster.leadership; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    assert not {"caveau.server.identity", "caveau.server.namespaces.tenant"}.intersection(imported)


def test_a_raft_member_imports_no_http_client():
    script = "import sys, caveau.server.cluster.cluster, caveau.server.cluster.store; print(*sys.modules)"
    assert "http.client" not in subprocess.check_output([sys.executable, "-c", script], text=True).split()


def test_the_fork_server_imports_what_every_worker_needs():
    script = "import sys, caveau.server.process.workers.worker; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    for name in ("access.logins.token_auth", "audit.entry", "pipeline.pipeline"):
        assert f"caveau.server.{name}" in imported
