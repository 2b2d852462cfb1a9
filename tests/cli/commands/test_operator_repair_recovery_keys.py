"""``operator repair`` recreates a lost recovery key from the operator's shares, and also finishes without them."""

import asyncio
import base64

import pytest
from caveau.cli import terminal
from caveau.server.seal.init import initialize
from caveau.server.seal.root_key import RECOVERY_KEY
from caveau.storage.encryption.shamir import combine, split
from caveau.storage.location import Location
from caveau.storage.sqlite_file.wal import read_only
from caveau.tests.server.damage.stopped.test_keys import auto_unseal_server, is_accepted
from caveau.tests.storage.damage.stores import overwrite, write_sqlite

CONFIG = """
storage "sqlite" { path = "%s" }
seal "static" {
  current_key_id = "a"
  current_key    = "%s"
}
listener "tcp" {
  address     = "127.0.0.1:0"
  tls_disable = true
}
"""


class StoppedServer:
    """The files of a server with auto-unseal, whose stored recovery key is damaged."""

    def __init__(self, directory, caveau):
        self._caveau, self._config, self._data = caveau, directory / "server.hcl", directory / "data"
        self._config.write_text(CONFIG % (self._data, bytes(32).hex()))
        self.shares, entries = asyncio.run(self._initialize())
        asyncio.run(write_sqlite(self._data, [entries], False))
        overwrite(Location.find(self._data).database, entries[RECOVERY_KEY], bytes(len(entries[RECOVERY_KEY])))

    async def _initialize(self):
        server = auto_unseal_server({})
        response = await initialize(server.core.seal, recovery_shares=3, recovery_threshold=2)
        await server.seal()
        return response["recovery_keys_base64"], server.store.copy()

    def repair(self, *flags, code=0, **inputs):
        result = self._caveau("operator", "repair", f"-config={self._config}", *flags, **inputs)
        assert result.code == code, result
        return " ".join((result.out + result.err).split())

    def accepts_shares(self):
        with read_only(Location.find(self._data).database) as connection:
            entries = dict(connection.execute("SELECT k, v FROM entries"))
        return is_accepted(entries, base64.b64encode(combine([*map(base64.b64decode, self.shares[1:])])))


@pytest.fixture
def stopped(tmp_path, caveau):
    return StoppedServer(tmp_path, caveau)


@pytest.mark.parametrize("count", [0, 2])
def test_the_command_prompts_on_a_terminal(stopped, monkeypatch, count):
    typed, prompts = iter([*stopped.shares[:count], ""]), []
    monkeypatch.setattr(terminal, "prompt_hidden", lambda prompt: prompts.append(prompt) or next(typed))
    output = stopped.repair("-revoke-tokens=false", typed="")
    assert "Enter 2 of the recovery keys" in output
    assert "Success!" in output
    assert prompts[0] == "Recovery Key 1 (will be hidden): "
    assert stopped.accepts_shares() == bool(count)


def test_without_a_terminal_the_repair_finishes_and_accepts_the_shares_later(stopped):
    output = stopped.repair()
    assert "Success!" in output
    assert "recovery keys in -keys-file" in output
    assert "too few recovery keys" in stopped.repair("-keys-file=-", stdin=stopped.shares[0], code=1)
    stopped.repair("-keys-file=-", stdin="\r\n".join(stopped.shares))
    assert stopped.accepts_shares()
    assert "No damage was found" in stopped.repair()


def test_wrong_shares_can_be_corrected(stopped):
    wrong, correct = "\n".join(share.hex() for share in split(bytes(32), 2, 2)), "\n".join(stopped.shares)
    stopped.repair("-keys-file=-", stdin=wrong)
    assert "Nothing was changed" in stopped.repair("-keys-file=-", stdin=correct)
    assert not stopped.accepts_shares()
    stopped.repair("-keys-file=-", "-replace-recovery-key", stdin=correct)
    assert stopped.accepts_shares()
    assert "too few recovery keys" in stopped.repair("-replace-recovery-key", code=1)
    assert stopped.accepts_shares()
