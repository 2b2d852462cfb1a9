"""A script that restricts its own process, and then executes a plugin. It must not import anything from Caveau.

Arguments: the plugin's binary (a file descriptor on Linux, a path elsewhere), the server's PID, and the plugin's argv.
"""

import ctypes
import os
import resource
import signal
import sys

_PR_SET_PDEATHSIG = 1

binary, server_pid, *argv = sys.argv[1:]
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # a core dump would contain secrets
if sys.platform == "linux":
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != int(server_pid):  # the server exited before the signal was set up
        sys.exit(1)
os.execve(int(binary) if sys.platform == "linux" else binary, argv, os.environ)  # noqa: S606
