"""Stands in for a command that ``forked_commands.py`` runs, and passes on its streams, signals and exit status.

It imports only built-in modules, because its own startup is what remains of the command's.
"""

import _signal
import _socket
import marshal
import posix
import sys

address, *arguments = sys.argv[1:]
connection = _socket.socket(_socket.AF_UNIX, _socket.SOCK_SEQPACKET)
connection.connect(address)
streams = b"".join(fd.to_bytes(4, sys.byteorder) for fd in range(3))
request = marshal.dumps((arguments, posix.getcwd(), posix.environ, posix.umask(0)))
connection.sendmsg([request], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
pid = int(connection.recv(16))
for number in (_signal.SIGHUP, _signal.SIGINT, _signal.SIGTERM):
    _signal.signal(number, lambda number, frame: posix.kill(pid, number))
status = int(connection.recv(16))
posix._exit(status if status >= 0 else 128 - status)
