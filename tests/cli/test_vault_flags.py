"""Every command and flag that Vault 2.0.1 shows in its help exists here too, or has a reason.

``vault_flags.txt`` has a line for each command. ``HTTP`` stands for the flags that all commands with requests have.
"""

from pathlib import Path

from caveau.cli.command import Group, find_command
from caveau.cli.global_flags import HTTP
from caveau.cli.help import accepted_flags
from caveau.cli.tree import ROOT

ENTERPRISE = {"hcp", "transform"}
"""Commands for HashiCorp's cloud, and for an engine of Vault Enterprise."""
MISSING = {
    "server": {"output-curl-string", "output-policy"},  # there is no request to show
    "operator raft snapshot inspect": {"output-curl-string", "output-policy"},
    "operator generate-root": {"dr-token"},  # the others are about clusters and plugins of Vault Enterprise
    "operator raft autopilot set-config": {"disable-upgrade-migration"},
    "plugin register": {"download"},
    "operator init": {"consul-auto", "consul-service"},  # servers do not register with Consul
}


def test_every_command_and_flag_of_vault_exists() -> None:
    missing = {}
    for line in Path(__file__).with_name("vault_flags.txt").read_text().splitlines():
        words, _, flags = line.partition(":")
        if words.split()[0] in ENTERPRISE:
            continue
        command, _, rest = find_command(ROOT, words.split())
        assert not rest, words
        if not isinstance(command, Group):
            names = {name for flag in accepted_flags(command) for name in (flag.name, *flag.aliases)}
            expected = set(flags.split())
            if "HTTP" in expected:
                expected = expected - {"HTTP"} | {flag.name for flag in HTTP}
            if absent := expected - names:
                missing[words] = absent
    assert missing == MISSING
