"""A real server on the files below one folder, with or without a recording of its disk calls."""

import http.client
import json
import os
import signal
import subprocess
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from caveau.tests.support.forked import Forked
from caveau.tests.support.peers import CAVEAU, clean_environment, free_port
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import TIMEOUT_SECONDS, until


class Server:
    """Its methods raise AssertionError if the server does not do what they ask."""

    def __init__(self, folder, storage, seal):
        self.folder, self.storage, self.is_shamir = folder, storage, seal == "shamir"
        self.root, self.log, self.token = folder / "disk", folder / "server.log", ""
        self._address, self._library = f"127.0.0.1:{free_port()}", folder / "record.so"
        self.root.mkdir()
        settings = {
            "storage": {storage: {"path": str(self.root / "data")}},
            "listener": {"tcp": {"address": self._address, "tls_disable": True}},
            "api_addr": f"http://{self._address}",
        }
        if not self.is_shamir:
            settings["seal"] = {"static": {"current_key_id": "1", "current_key": os.urandom(32).hex()}}
        (folder / "config.json").write_text(json.dumps(settings))
        source = Path(__file__).with_name("record.c")
        subprocess.run([find("cc"), "-shared", "-fPIC", "-o", self._library, source], check=True)

    @contextmanager
    def running(self, trace=None):
        """Run the server, and kill it at the end. Without a trace, it is a fork, which is several times cheaper."""
        arguments, environment = ["server", f"-config={self.folder}/config.json"], clean_environment(self.folder)
        with self.log.open("w") as log:
            if trace:
                environment |= {"LD_PRELOAD": self._library, "TORN_ROOT": self.root, "TORN_TRACE": trace.path}
                self.process = subprocess.Popen(
                    [*CAVEAU, *arguments], stdout=log, stderr=log, cwd=self.folder, env=environment, process_group=0
                )
            else:
                self.process = Forked(arguments, self.log, self.log, self.folder, environment)
        try:
            yield
        finally:
            if trace:
                with suppress(ProcessLookupError):  # The snapshot verifier writes to the trace too.
                    os.killpg(self.process.pid, signal.SIGKILL)
            self.process.kill()
            self.process.wait()

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def request(self, method, path, body=None, allow=()):
        with closing(http.client.HTTPConnection(self._address, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request(method, f"/v1/{path}", body, {"X-Vault-Token": self.token})
            response = connection.getresponse()
            content = response.read()
        assert response.status < 300 or response.status in allow, f"{path}: {response.status} {content}"
        return content

    def call(self, path, body=None, allow=()):
        method, text = ("GET", None) if body is None else ("PUT", json.dumps(body))
        result = json.loads(self.request(method, path, text, allow) or "{}")
        return result.get("data") or result

    def wait(self, path, condition=bool):
        return until(
            lambda: condition(result := self.call(path)) and result,
            problem=lambda: f"{path}: {self.log.read_text()[-600:]}",
            ignoring=(OSError, AssertionError),
            unless=lambda: self.process.poll() is not None,
        )

    def initialize(self):
        """Return the only unseal or recovery key."""
        kind = "secret" if self.is_shamir else "recovery"
        keys = self.call("sys/init", {f"{kind}_shares": 1, f"{kind}_threshold": 1})
        self.token = keys["root_token"]
        return keys["keys" if self.is_shamir else "recovery_keys"][0]

    def unseal(self, keys):
        if self.is_shamir:
            responses = (self.call("sys/unseal", {"key": key}, allow=(400,)) for key in keys)
            assert not all(response.get("sealed", True) for response in responses), "no valid key is accepted"
        self.wait("sys/health")
