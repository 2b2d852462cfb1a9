"""Starts the server after a power cut. It must need no command, lose nothing, and raise no alarm."""

import gzip
import shutil

from caveau.tests.support.waiting import until

from .trace import Trace
from .workload import digest


def failures(server, states):
    """Describe each state from which the server does not recover. Its files and log stay in the server's folder."""
    descriptions = []
    for state in states:
        _install(state, server.root, server.root)
        try:
            _assert_intact_backups(state, server.root / "snapshots")
            with server.running():
                _assert_recovery(server, state.allowed)
        except (AssertionError, OSError, EOFError) as error:
            _install(state, server.root, kept := server.folder / state.name)
            shutil.copy(server.log, kept)
            descriptions.append(f"{kept}: {error}")
    return descriptions


def second_cuts(server, first, count, random):
    """Yield states in which the power has failed again while the server was recovering from the state ``first``."""
    _install(first, server.root, server.root)
    trace = Trace(server.folder / "recovery.trace", server.root, first.allowed)
    trace.phase(f"recovery from {first.name}")
    with server.running(trace):
        server.wait("sys/seal-status")
        if all(tokens := first.allowed.get("token", [None])):
            server.token = tokens[0]
            server.unseal(first.allowed["key"])
            trace.requested(write := {"cubbyhole/recovered": digest("1")})
            server.call("cubbyhole/recovered", {"value": "1"})
            trace.acknowledged(write)
    yield from trace.states(count, random)


def _install(state, root, target):
    # The snapshot verifier of the killed server may still be creating a file.
    until(lambda: not target.exists() or shutil.rmtree(target), ignoring=OSError)
    target.mkdir()
    for path, content in state.files.items():
        file = target / path.relative_to(root)
        if content is None:
            file.mkdir(mode=0o700)
        else:
            file.touch(mode=0o600)
            file.write_bytes(content)


def _assert_intact_backups(state, directory):
    backups = [*directory.glob("*.snap")]
    assert backups or "backup" not in state.allowed, "lost the scheduled snapshot"
    for backup in backups:
        assert gzip.decompress(backup.read_bytes()), f"{backup.name} is empty"


def _assert_recovery(server, allowed):
    tokens = allowed.get("token", [None])
    if not server.wait("sys/seal-status")["initialized"]:
        assert None in tokens, "lost the initialization"
        server.unseal([server.initialize()])
    elif tokens[0] is None:  # The response with the keys never arrived, so nobody can log in, as with Vault.
        assert server.is_shamir or not server.wait("sys/health").get("problem_count"), "false alarm"
        return
    else:
        server.token = tokens[0]
        server.unseal(allowed["key"])
        stored = {path: digest(server.call(path, allow=(404,)).get("value")) for path in allowed if "/" in path}
        lost = [path for path, value in stored.items() if value not in allowed[path]]
        assert not lost, f"lost {lost}"
        assert server.call("sys/key-status")["term"] >= allowed["term"][0], "lost the new encryption key"
    server.call("cubbyhole/after", {"value": "1"})
    server.call("sys/storage/verify", {})
    server.wait("sys/storage/verify", lambda status: not status["running"])
    # The cut can come before a snapshot that the node then takes automatically.
    status = server.wait("sys/problems", lambda status: [p["kind"] for p in status["problems"]] != ["storage_no_copy"])
    assert not status["problems"], f"false alarm: {[problem['cause'] for problem in status['problems']]}"
