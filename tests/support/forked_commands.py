"""Executables that run the CLI's client commands, the snapshot verifier and the notification sender as forks.

Shells and servers start these programs, so they need a file to execute. That file hands its standard streams to a
process that has already imported the program. The ``real_helpers`` fixture turns that off for the verifier and the
sender.
"""

import atexit
import fcntl
import gc
import marshal
import os
import pkgutil
import select
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import traceback
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import NoReturn

_CLI = "caveau.cli.main"
_MODULES = (_CLI, "caveau.storage.snapshots.verification", "caveau.server.notifications.sender")
_OWN_PROCESS_COMMANDS = "agent|lab|link-vault|proxy|run|server|setup|ssh"  # Their process or executable matters.


@cache
def directory() -> Path:
    """Return a directory with ``caveau``, and with ``forked-python``, which accepts only ``-P -m MODULE``."""
    path = Path(tempfile.mkdtemp(prefix="caveau-forks-"))
    client_file = Path(__file__).with_name("fork_client.py")
    client = shlex.join([sys.executable, "-I", "-S", str(client_file), str(path / "socket")])
    real = shlex.quote(str(Path(sys.executable).with_name("caveau")))
    # A fork would have this process's network and files, and not those of a caller in other namespaces.
    is_here = " && ".join(f"[ /proc/self/ns/{kind} -ef /proc/{os.getpid()}/ns/{kind} ]" for kind in ("mnt", "net"))
    scripts = {
        "caveau": f'case $1 in {_OWN_PROCESS_COMMANDS}) ;; *) {is_here} && exec {client} {_CLI} "$@" ;; esac\n'
        f'exec {real} "$@"',
        "forked-python": f'exec {client} "$3"',
    }
    for name, script in scripts.items():
        (path / name).write_text(f"#!/bin/sh\n{script}\n")
        (path / name).chmod(0o700)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(str(path / "socket"))
        listener.listen()
        server = subprocess.Popen([sys.executable, "-P", "-m", __name__], stdin=listener, stdout=subprocess.PIPE)
    atexit.register(shutil.rmtree, path)
    atexit.register(server.communicate)
    atexit.register(server.kill)
    return path


def python() -> str:
    """Return the executable that stands in for the interpreter of the verifier and the sender."""
    return str(directory() / "forked-python")


def cli() -> list[str]:
    """Return the command that runs the CLI."""
    return [str(directory() / "caveau")]


def _serve(listener: socket.socket) -> None:
    _exit_when_closed(sys.stdout.fileno())
    select.select([listener], [], [])  # Many runs need no command, and should not pay for the imports.
    from caveau.cli import commands

    for module in pkgutil.walk_packages(commands.__path__, f"{commands.__name__}."):
        import_module(module.name)
    for name in _MODULES:
        import_module(name)
    gc.freeze()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while True:
        with listener.accept()[0] as connection:
            request, streams, *_ = socket.recv_fds(connection, 1 << 20, 3)
            if request and marshal.loads(request)[0][0].endswith(".sender"):
                import_module("apprise").Apprise("json://127.0.0.1")  # loads all services
            if request and not os.fork():
                _supervise(connection, request, streams)
            for fd in streams:
                os.close(fd)


def _exit_when_closed(fd: int) -> None:
    """Let the kernel end this process, with SIGIO, as soon as the other end of ``fd`` is closed."""
    fcntl.fcntl(fd, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(fd, fcntl.F_SETFL, os.O_ASYNC)


def _supervise(connection: socket.socket, request: bytes, streams: list[int]) -> NoReturn:
    """Run the program in a child, which first tells the client its process ID, and then send the exit status."""
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        if not (pid := os.fork()):
            _exit_when_closed(connection.fileno())  # The client cannot pass on SIGKILL.
            connection.send(b"%d" % os.getpid())
            os._exit(_run(streams, *marshal.loads(request)))
        connection.send(b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    finally:
        os._exit(1)


def _run(streams: list[int], arguments: list[str], cwd: str, environment: dict[bytes, bytes], umask: int) -> int:
    for target, fd in enumerate(streams):
        os.dup2(fd, target)
        os.close(fd)
    sys.stdin, sys.stdout = os.fdopen(0, closefd=False), os.fdopen(1, "w", closefd=False)
    sys.stderr = os.fdopen(2, "w", buffering=1, closefd=False)
    os.chdir(cwd)
    os.umask(umask)
    os.environb.clear()
    os.environb.update(environment)
    sys.argv = ["caveau", *arguments[1:]]
    try:
        return sys.modules[arguments[0]].main() or 0
    except Exception:
        traceback.print_exc()
        return 1
    finally:
        sys.stdout.flush()
        sys.stderr.flush()


if __name__ == "__main__":
    _serve(socket.socket(fileno=os.dup(0)))
