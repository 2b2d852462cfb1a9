"""Tries OpenPGP keys under a CPU time limit. ``pgp.check_cost`` runs this file as a script.

Standard input is a JSON list of keys in hex, and the argument is the limit in seconds. The process is killed by SIGPROF
if it reaches the limit. It imports nothing from Caveau, so that it starts quickly.
"""

import json
import signal
import sys
from contextlib import suppress


def main() -> None:
    import pysequoia

    keys = json.load(sys.stdin)
    signal.setitimer(signal.ITIMER_PROF, float(sys.argv[1]))
    with suppress(Exception):  # the server stops at the same invalid key, and reports the reason
        for key in keys:
            cert = pysequoia.Cert.from_bytes(bytes.fromhex(key))
            if not cert.is_revoked:
                pysequoia.encrypt(b"", recipients=[cert], armor=False)


if __name__ == "__main__":
    main()
