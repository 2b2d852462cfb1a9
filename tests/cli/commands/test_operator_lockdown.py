"""``caveau operator lockdown`` against a real server."""

import json
import re

from caveau.cli import terminal
from caveau.tests.support.peers import caveau_server_sealed


def test_a_lockdown_succeeds_only_with_the_new_shares(caveau, monkeypatch, capsys):
    with caveau_server_sealed() as server:
        monkeypatch.setenv("VAULT_ADDR", server.address)
        init = json.loads(caveau("operator", "init", "-key-shares=3", "-key-threshold=2", "-format=json").out)
        keys, shown = init["unseal_keys_b64"][:2], []
        for key in keys:
            caveau("operator", "unseal", key)
        monkeypatch.setenv("VAULT_TOKEN", init["root_token"])
        for lines, code in ((keys, 1), (keys * 2, 2)):
            result = caveau("operator", "lockdown", stdin="\r\n".join(lines))
            assert (result.code, "NOT confirmed" in result.err, "Success" in result.out) == (code, True, False)

        def type_share(prompt):
            shown.append(capsys.readouterr().out)
            keys.extend(re.findall(r"Unseal Key \d: (\S+)", shown[-1]))
            return keys.pop(0)

        monkeypatch.setattr(terminal, "prompt_hidden", type_share)
        result = caveau("operator", "lockdown", typed="")
        assert (result.code, "TOTP keys" in result.out, len(keys)) == (0, True, 1), result.err
        assert caveau("operator", "lockdown", "-tasks").code == 2
        monkeypatch.setenv("VAULT_TOKEN", re.findall(r"Root Token: (\S+)", "".join(shown))[0])
        assert "TOTP keys" in caveau("operator", "lockdown", "-tasks").out
