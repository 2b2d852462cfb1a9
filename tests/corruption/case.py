"""One case of the corruption test: damage a file, start the servers, follow their advice, and judge the result."""

from __future__ import annotations

import random
import re
from dataclasses import dataclass, field
from filecmp import cmp
from functools import partial

from . import faults
from .deployment import LAST_WRITES, TOKEN, read_files, wait_for

OUTCOMES = INTACT, REPAIRED, REPORTED_LOSS, SILENT_LOSS, DOWN, WRONG_VALUE = (
    "no loss",
    "no loss after the repair command",
    "loss, reported",
    "loss, not reported",
    "server unusable",
    "wrong value",
)
_REPAIR_COMMAND = "caveau operator repair"
_UNREADABLE = object()
_UNATTRIBUTED_LOSS = re.compile("Other entries may be missing|Writes may have been lost")


@dataclass
class Result:
    """``violations`` lists the guarantees of Caveau that the case has broken."""

    seed: int
    fault: str
    description: str = ""
    outcome: str = ""
    violations: list[str] = field(default_factory=list)
    transcript: list[str] = field(default_factory=list)

    def __str__(self):
        return f"seed {self.seed}, {self.description}: {self.outcome}" + "".join(f"\n  {v}" for v in self.violations)


class Case:
    """The seed determines the fault, the node, the file and the place in it.

    The files themselves differ between runs, because keys and IDs are random. ``file`` therefore selects a kind of file
    and aims the damage at the value of a secret, so that a short test behaves the same in every run.
    """

    def __init__(self, deployment, seed, *, fault="", file="", seconds=120.0):
        self._deployment, self._file, self._seconds = deployment, file, seconds
        self._rng = random.Random(seed)
        self._victim = self._rng.choice(deployment.nodes)
        self.result = Result(seed, fault or faults.FAULTS[seed % len(faults.FAULTS)])
        self.damaged_files = {}
        self._report = ""
        self._errors = []
        self._may_look_like_a_crash = False

    def run(self):
        self._damage()
        try:
            self._run_cluster() if self._deployment.size > 1 else self._run_single_node()
        finally:
            self._deployment.stop()
        self.result.transcript += [*map(str, self._errors[-5:]), *(node.log for node in self._deployment.nodes)]
        return self.result

    # Damage

    def _damage(self):
        deployment, data, rng, fault = self._deployment, self._victim.data, self._rng, self.result.fault
        image = "crashed" if self._file or rng.random() < 0.7 else "stopped"
        deployment.restore(image)
        sizes = {str(path.relative_to(data)): path.stat().st_size for path in sorted(data.rglob("*")) if path.is_file()}
        names = [name for name in sizes if faults.file_kind(name) == self._file or not self._file]
        if fault == faults.DROPPED_FLUSHES:
            place = self._drop_flushes(names, sizes, image)
        else:
            name = faults.choose_file([name for name in names if sizes[name] or fault == faults.MISSING], sizes, rng)
            contents = (data / name).read_bytes()
            offset = self._aim(contents) if self._file else faults.choose_offset(contents, rng)
            faults.damage_at(data / name, fault, offset, rng)
            place = f"{name} at byte {offset}"
            # Zeros from some point on are what a log looks like if its last writes never happened.
            is_at_end = not contents[offset - offset % faults.PAGE_BYTES + faults.PAGE_BYTES :].strip(b"\0")
            self._may_look_like_a_crash = image == "crashed" and fault == faults.ZEROED_PAGE and is_at_end
        self.result.description = f"{fault} in {place} of the {image} node {self._victim.home.name}"
        self.damaged_files = read_files(data)

    def _aim(self, contents):
        """Return an offset inside the first secret that the file contains, or else the middle of the file."""
        offsets = (contents.rfind(value) for _, value in sorted(self._deployment.ciphertexts.items()))
        return next((offset + 20 for offset in offsets if offset >= 0), len(contents) // 2)

    def _drop_flushes(self, names, sizes, image):
        """Undo the last writes to one file or to all files, for all pages or for some. Returns a description."""
        data, rng = self._victim.data, self._rng
        writes = LAST_WRITES if self._file else rng.randint(1, LAST_WRITES)
        earlier = self._deployment.image(f"crashed-{writes}", self._victim)
        changed = [name for name in names if (earlier / name).exists() and not cmp(earlier / name, data / name, False)]
        if rng.random() < 0.6:
            changed = [faults.choose_file(changed, sizes, rng)]
        fraction = 1 if self._file else rng.choice((1, 0.5))
        for name in changed:
            faults.drop_writes(data / name, (earlier / name).read_bytes(), rng, fraction=fraction)
        self._may_look_like_a_crash = image == "crashed" or len(changed) > 1
        return f"{' and '.join(changed)} ({fraction:.0%} of the pages of {writes} writes)"

    # Requests

    def _request(self, node, method, path, body=None, token=""):
        """Send a request, and repeat it while the server is busy with an election or a repair."""
        responses = []

        def is_final():
            responses.append(node.request(method, path, token or self._deployment.token, body))
            status, response = responses[-1]
            is_transient = status in (0, 412, 503) or "active node" in str(response) or "not active" in str(response)
            return not is_transient or not node.is_running or _REPAIR_COMMAND in str(response)

        wait_for(is_final, self._seconds)
        if responses[-1][0] not in (200, 204, 404):
            self._errors.append((path, *responses[-1]))
        return responses[-1]

    def _unseal(self, node):
        """Return whether the node starts and accepts the unseal key."""
        if not node.wait_until_listening(self._seconds):
            return False
        status, response = node.request("PUT", "sys/unseal", body={"key": self._deployment.key})
        if status != 200:
            self._errors.append(("sys/unseal", status, response))
        return status == 200 or "unseals automatically" in str(response)

    def _read_all(self, node):
        """Return what the node serves for each secret, or None if it serves nothing."""
        values = {}
        for name in self._deployment.history[-1].keys() - {TOKEN}:
            status, response = self._request(node, "GET", f"kv/{name}")
            if status in (0, 503):
                return None
            is_absent = status == 404 and not response.get("errors")
            values[name] = response["data"].get("value", "") if status == 200 else None if is_absent else _UNREADABLE
        status, _ = node.request("GET", "auth/token/lookup-self", self._deployment.revoked_token)
        values[TOKEN] = "valid" if status == 200 else None
        for name, value in values.items():
            if value is not _UNREADABLE and all(value != state.get(name) for state in self._deployment.history):
                self._fail(WRONG_VALUE, f"{name} has the value {value[:40]!r}, which was never written")
        return values

    def _accepts_writes(self, node):
        if self._request(node, "PUT", "kv/secret-new", {"value": "new"})[0] != 204:
            return False
        return self._request(node, "GET", "kv/secret-new")[1].get("data") == {"value": "new"}

    def _lost(self, values):
        return sorted(name for name, value in self._deployment.history[-1].items() if values[name] != value)

    def _fail(self, outcome, violation):
        self.result.outcome = max(self.result.outcome or INTACT, outcome, key=OUTCOMES.index)
        self.result.violations.append(violation)

    # A cluster

    def _run_cluster(self):
        """Check that every node serves every secret, before and after the damaged node has become healthy."""
        nodes = self._deployment.nodes
        self.result.outcome = INTACT
        for node in nodes:
            node.start()
        if not all([self._unseal(node) for node in nodes]):  # noqa: C419 - every node is unsealed
            return self._fail(DOWN, "a node did not start or unseal")
        if not (self._serves_everything(self._victim) and all(map(self._accepts_writes, nodes))):
            return None if self.result.violations else self._fail(DOWN, "a node does not accept writes")
        if self._deployment.product == "caveau" and not wait_for(self._cluster_is_healthy, self._seconds):
            return self._fail(DOWN, "the damaged node has not become healthy")
        return all(map(self._serves_everything, nodes))

    def _serves_everything(self, node):
        values = self._read_all(node)
        if values is None:
            self._fail(DOWN, f"node {node.home.name} serves no requests")
        elif lost := self._lost(values):
            is_reported = all(values[name] is _UNREADABLE for name in lost)
            self._fail(REPORTED_LOSS if is_reported else SILENT_LOSS, f"node {node.home.name} has lost {lost}")
        return not self.result.violations

    def _cluster_is_healthy(self):
        state = self._request(self._victim, "GET", "sys/storage/raft/autopilot/state")[1].get("data") or {}
        return state.get("healthy") and len(state["voters"]) == self._deployment.size

    # A single node

    def _run_single_node(self):
        """Start the node, run the repair command if an error names it, and compare the secrets with the history."""
        node = self._victim
        values = self._start_and_read(node)
        is_usable = values is not None and _UNREADABLE not in values.values() and self._accepts_writes(node)
        self.result.outcome = INTACT
        if self._deployment.product == "caveau" and (not is_usable or self._reports_damage(node)):
            if _REPAIR_COMMAND not in " ".join(f"{self._errors} {node.log}".split()):
                return self._fail(DOWN, "no error names the repair command")
            if not self._repair(node):
                return self._fail(DOWN, "the repair command failed")
            self.result.outcome = REPAIRED
            values = self._start_and_read(node)
            is_usable = False
        if values is None or not (is_usable or self._accepts_writes(node)):
            return self._fail(DOWN, "the server does not serve requests")
        return self._judge_loss(values)

    def _start_and_read(self, node):
        node.start()
        return self._read_all(node) if self._unseal(node) else None

    def _reports_damage(self, node):
        return _REPAIR_COMMAND in str(node.request("GET", "sys/storage/health", self._deployment.token)[1])

    def _repair(self, node):
        self.result.transcript += [*map(str, self._errors[-5:]), node.log]
        self._errors.clear()
        node.stop(crash=False)
        keys = self._deployment.directory / "keys"
        code, self._report = node.run("operator", "repair", f"-config={node.config}", f"-keys-file={keys}")
        self.result.transcript.append(self._report)
        return code == 0

    def _judge_loss(self, values):
        """Check that each loss was reported, and that the damaged files no longer had the lost value."""
        if not (lost := self._lost(values)):
            return
        self.result.outcome = REPORTED_LOSS
        if readable := list(filter(self._is_readable, lost)):
            self._fail(REPORTED_LOSS, f"{readable} were lost although the files still had them")
        if unreported := list(filter(partial(self._is_unreported, values), lost)):
            self.result.outcome = SILENT_LOSS
            if not (self._may_look_like_a_crash and values in self._deployment.history):
                self._fail(SILENT_LOSS, f"the loss of {unreported} was not reported")

    def _is_unreported(self, values, name):
        return not (values[name] is _UNREADABLE or name in self._report or _UNATTRIBUTED_LOSS.search(self._report))

    def _is_readable(self, name):
        """Return whether a damaged file has the secret's name, directly followed by its latest value."""
        if (ciphertext := self._deployment.ciphertexts.get(name)) is None:
            return False
        record = re.compile(name.encode() + b".{0,3}" + re.escape(ciphertext), re.DOTALL)
        return any(record.search(data) for file, data in self.damaged_files.items() if "spare" not in file)
