"""A RADIUS server for tests: a real FreeRADIUS with a few users, on a loopback port of its own."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import find

SECRET = "shared"

CONFIG = """
prefix = /usr
name = radiusd
confdir = {home}
logdir = {home}
run_dir = {home}
libdir = /usr/lib/freeradius
log {{
  destination = stdout
}}
security {{
  reject_delay = 0
}}
thread pool {{
  start_servers = 1
  max_servers = 2
  min_spare_servers = 1
  max_spare_servers = 2
}}
client house {{
  ipaddr = 127.0.0.1
  secret = {secret}
  require_message_authenticator = {signed}
}}
modules {{
  files {{
    usersfile = {home}/users
  }}
  pap {{
  }}
}}
server house {{
  listen {{
    type = auth
    ipaddr = 127.0.0.1
    port = {port}
  }}
  authorize {{
    files
    pap
  }}
  authenticate {{
    Auth-Type PAP {{
      pap
    }}
  }}
  post-auth {{
    if (&User-Name != "old") {{
      update reply {{
        Message-Authenticator := 0x00
      }}
    }}
    Post-Auth-Type REJECT {{
      update reply {{
        Message-Authenticator := 0x00
      }}
    }}
    Post-Auth-Type Challenge {{
      update reply {{
        Message-Authenticator := 0x00
      }}
    }}
  }}
}}
"""

USERS = """
ann Cleartext-Password := "correct-horse"
bob Cleartext-Password := "bobs"
zoë Cleartext-Password := "zoës"
here Cleartext-Password := "x", NAS-Port == 7, NAS-Identifier == "vault"
old Cleartext-Password := "x"
code Cleartext-Password := "x", Response-Packet-Type := Access-Challenge
  Reply-Message := "Enter your code"
silent Cleartext-Password := "x", Response-Packet-Type := Do-Not-Respond
"""


@contextlib.contextmanager
def radius_server(home: Path, *, signed: bool = True) -> Iterator[int]:
    """Run FreeRADIUS and yield its port. If ``signed`` is true, it rejects requests without a Message-Authenticator."""
    program = find("freeradius")
    port = free_port()
    (home / "radiusd.conf").write_text(
        CONFIG.format(home=home, secret=SECRET, port=port, signed="yes" if signed else "no")
    )
    (home / "users").write_text(USERS)
    process = subprocess.Popen(
        [program, "-f", "-d", home, "-n", "radiusd"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    with process:
        try:
            output: list[str] = []
            while "Ready to process requests" not in "".join(output[-1:]):
                output.append(process.stdout.readline())
                if not output[-1]:
                    raise RuntimeError(f"FreeRADIUS did not come up:\n{''.join(output)}")
            yield port
        finally:
            process.terminate()
