"""Recognizes the files of releases before 0.8.0, whose setup did not record them. These lists never change."""

import hashlib
import re

_DIGESTS = (
    "c0cd56d0e9213198ef417bb8864409d2fabb22eb27243d5d171d721d3a7f26fb",  # caveau.service before 0.2.0
    "48d426d72e307adcaff9825e89abcd84fc6173aab017e3d3df759e5619309acb",  # caveau.service until 0.5.0
    "e07b1c8b62e0d9313470d13f0e39ed0211030870f26dbfdc5404510201972544",  # caveau.service until 0.7.0
    "06daa7fc0ef5876e4816da730e30191d1ccf1ca7f61722b4d90b79efde3a13af",  # caveau-certificate.service
    "96ce6fb7acc72e0562d2a432271db06c571fd82fc06c2e5c9c103963f754f428",  # caveau-certificate.timer
)
_COMMAND = r'"[^"\n]+" (?:"-P" )?"-m" "caveau" "server" "-config=[^"\n]+"\n'
_USER_UNIT = (
    r"\[Unit]\nDescription=Caveau secrets server\n\n\[Service]\nType=notify\nExecStart=%s"
    r"ExecReload=/bin/kill -HUP \$MAINPID\nRestart=on-failure\n%sRestartSec=5\nTimeoutStopSec=30\nLimitCORE=0\n\n"
    r"\[Install]\nWantedBy=default.target\n"
)
_BACKUP_DISK = r"# Written by caveau setup -backup-disk.\n"
_PATTERNS = (
    _USER_UNIT % (_COMMAND, ""),
    _USER_UNIT % (rf"/bin/sh -c '[^']+' {_COMMAND}SyslogIdentifier=caveau\n", r"RestartPreventExitStatus=78\n"),
    r"\[Unit]\nWants=systemd-time-wait-sync.service\n",
    r"\[Service]\nTimeoutStartSec=2min\n",
    r"\[Unit]\nDescription=Copy the renewed TLS certificate for Caveau\n\n\[Path]\n(PathChanged=.+/\n){1,2}\n"
    r"\[Install]\nWantedBy=paths.target\n",
    _BACKUP_DISK + r"(\[Unit]\nAfter=\S+\.mount\n\n)?\[Service]\nReadWritePaths=-\S+\n",
    _BACKUP_DISK + r"\[Unit]\nDescription=Backup disk for Caveau\n#.*\nStopPropagatedFrom=\S+\n\n\[Mount]\nWhat=\S+\n"
    r"Where=\S+\nOptions=nofail,nosuid,nodev(,uid=\d+,gid=\d+,umask=077)?\n#.*\nLazyUnmount=yes\n\n"
    r"\[Install]\nWantedBy=\S+\n",
    r"export VAULT_ADDR=https?://127.0.0.1:\d+ VAULT_CACERT=/etc/caveau/ca.pem\n",
    r"unset VAULT_CACERT; export VAULT_ADDR=http://127.0.0.1:\d+\n",
)


def is_from_earlier_release(content: bytes) -> bool:
    text = content.decode(errors="replace")
    return hashlib.sha256(content).hexdigest() in _DIGESTS or any(re.fullmatch(each, text) for each in _PATTERNS)
