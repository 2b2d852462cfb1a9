"""The system service's copy of an external certificate, and the systemd units that update it after a renewal."""

import json
import os
from pathlib import Path

from ..cli.errors import CommandError
from ..common.host.paths import exists
from . import configuration, own_files
from .external_certificate import CertificateFiles, read_source
from .installation import LINK_PATH
from .service import run_tool
from .site import Site

_UNIT = Path("/etc/systemd/system/caveau-certificate")
_TRIGGERS = (f"{_UNIT.name}.path", f"{_UNIT.name}.timer")
_HEADER = "[Unit]\nDescription=Copy the renewed TLS certificate for Caveau\n\n"
_SERVICE = """[Service]
Type=oneshot
# A renewal writes several files, and systemd ignores the changes that happen while this unit runs.
ExecStartPre=/bin/sleep 3
ExecStart={caveau} setup -sync-certificate
ProtectSystem=strict
ProtectHome=read-only
ReadWritePaths={config}
NoNewPrivileges=yes
CapabilityBoundingSet=CAP_CHOWN CAP_DAC_OVERRIDE
PrivateDevices=yes
TimeoutStartSec=5min
RestrictAddressFamilies=AF_UNIX AF_NETLINK
"""
_PATH = "[Path]\n{watches}\n[Install]\nWantedBy=paths.target\n"
_TIMER = """# For changes that the path unit misses, as on a network file system.
[Timer]
OnActiveSec=1min
OnUnitInactiveSec=6h

[Install]
WantedBy=timers.target
"""


def set_source(site: Site, files: CertificateFiles | None) -> None:
    """Start copying these files, or delete the copy. Raises CommandError and OSError."""
    if files:
        configuration.write_secret(site, site.certificate_source, json.dumps(files._asdict()))
        sync(site)
    elif exists(site.certificate_source):
        remove_units(site)
        site.certificate_copy.unlink(missing_ok=True)
        site.certificate_source.unlink()


def sync(site: Site) -> None:
    """Update the copy. Raises CommandError, and keeps the old copy, if the new files are unusable."""
    if (files := read_source(site)) is None:
        raise CommandError("-sync-certificate needs a system service that was set up with -tls-cert-file", 1)
    pem = files.read()
    if not exists(site.certificate_copy) or site.certificate_copy.read_bytes() != pem:
        configuration.write_secret(site, site.certificate_copy, pem.decode())


def install_units(site: Site) -> None:
    """Install and start the units if the service uses a copy. Raises CommandError and OSError."""
    if (files := read_source(site)) is None:
        return
    # Watching the directories also catches a file or a symbolic link that is replaced.
    # systemd rejects "..". The final slash keeps it from reading a trailing backslash as a line continuation.
    directories = sorted({f"{os.path.normpath(Path(file).parent)}/".replace("%", "%%") for file in files})
    for suffix, text in (
        (".service", _SERVICE.format(caveau=LINK_PATH, config=site.config)),
        (".path", _PATH.format(watches="".join(f"PathChanged={directory}\n" for directory in directories))),
        (".timer", _TIMER),
    ):
        own_files.write(site, _UNIT.with_suffix(suffix), (_HEADER + text).encode())
    run_tool("systemctl", "daemon-reload")
    run_tool("systemctl", "enable", "--quiet", *_TRIGGERS)
    run_tool("systemctl", "restart", *_TRIGGERS)


def remove_units(site: Site) -> None:
    if exists(_UNIT.with_suffix(".timer")):
        run_tool("systemctl", "disable", "--quiet", "--now", *_TRIGGERS)
    for suffix in (".timer", ".path", ".service"):
        own_files.remove(site, _UNIT.with_suffix(suffix))
