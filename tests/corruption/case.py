"""One case of the corruption test: damage a file, start the servers, follow their advice, and judge the result."""

import random
import re
import shutil
from dataclasses import dataclass, field
from filecmp import cmp
from functools import partial

from caveau.server.seal.generate_root import decode_token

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
_REPAIR_COMMAND = re.compile("caveau operator (repair|verify -repair)")
_ALARM = "acknowledged writes may have been lost"
_ADVISES_RESTORE = "would be worse than restoring the snapshot"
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
    and aims the damage at the value of a secret, so that a short test behaves the same in every run. It damages the
    newest log of a crashed node, or another file of a stopped node, because the contents of a crashed node's other
    files depend on the timing of its checkpoints.

    With ``has_second_fault``, a single Raft node that has recovered loses its state file on the same day.
    """

    def __init__(self, deployment, seed, *, fault="", file="", seconds=120.0, has_second_fault=False):
        self._deployment, self._file, self._seconds = deployment, file, seconds
        self._is_single_raft_node = (deployment.product, deployment.storage, deployment.size) == ("caveau", "raft", 1)
        self._has_second_fault = has_second_fault and self._is_single_raft_node
        self._rng = random.Random(seed)
        self._victim = self._rng.choice(deployment.nodes)
        # OpenBao makes its system calls without the C library, so its reads cannot be made to fail.
        kinds = [kind for kind in faults.FAULTS if deployment.product == "caveau" or kind != faults.UNREADABLE]
        self.result = Result(seed, fault or kinds[seed % len(kinds)])
        self.damaged_files = {}
        self._token = deployment.token
        self._report = ""
        self._errors = []
        self._may_look_like_a_crash = self._must_heal = False

    def run(self):
        self._damage()
        argv = self._victim.argv
        if self.result.fault == faults.UNREADABLE:
            self._victim.argv = faults.with_unreadable_blocks(argv, self._deployment.directory)
        try:
            self._run_cluster() if self._deployment.size > 1 else self._run_single_node()
        finally:
            self._deployment.stop()
            self._victim.argv = argv
        if self._must_heal and (self.result.outcome != INTACT or _ALARM in self._victim.log):
            self.result.violations.append("the node had an exact copy, but needed a command or raised the alarm")
        self.result.transcript += [*map(str, self._errors[-5:]), *(node.log for node in self._deployment.nodes)]
        return self.result

    # Damage

    def _damage(self):
        deployment, data, rng, fault = self._deployment, self._victim.data, self._rng, self.result.fault
        has_crashed = self._file.endswith("wal") if self._file else rng.random() < 0.7
        image = "crashed" if has_crashed else "stopped"
        deployment.restore(image)
        sizes = {str(path.relative_to(data)): path.stat().st_size for path in sorted(data.rglob("*")) if path.is_file()}
        names = [max(name for name in sizes if faults.file_kind(name) == self._file)] if self._file else list(sizes)
        if fault == faults.DROPPED_FLUSHES:
            place = self._drop_flushes(names, sizes, image)
        else:
            name = faults.choose_file([name for name in names if sizes[name] or fault == faults.MISSING], sizes, rng)
            contents = (data / name).read_bytes()
            offset = self._aim(contents) if self._file else faults.choose_offset(contents, rng)
            faults.damage_at(data / name, fault, offset, rng)
            place = f"{name} at byte {offset}"
        # Only the newest segment can have the end of the log, which a node that has shut down no longer needs.
        intact = read_files(deployment.image(image, self._victim))
        self.damaged_files = read_files(data)
        damaged = [name for name, contents in intact.items() if self.damaged_files.get(name) != contents]
        if self._is_single_raft_node and len(damaged) == 1:
            newest = max(name for name in intact if name.endswith(".wal"))
            self._must_heal = damaged != [newest] or not has_crashed or fault == faults.FLIPPED_BIT
        self.result.description = f"{fault} in {place} of the {image} node {self._victim.home.name}"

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
        self._may_look_like_a_crash = len(changed) > 1
        return f"{' and '.join(changed)} ({fraction:.0%} of the pages of {writes} writes)"

    # Requests

    def _request(self, node, method, path, body=None):
        """Send a request, and repeat it while the server is busy with an election or a repair."""
        responses = []

        def is_final():
            responses.append(node.request(method, path, self._token, body))
            status, response = responses[-1]
            is_transient = status in (0, 412, 503) or "active node" in str(response) or "not active" in str(response)
            return not is_transient or not node.is_running or _REPAIR_COMMAND.search(str(response))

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
        # The standbys of OpenBao are eventually consistent, so it gets time to apply the write.
        seconds = 0 if self._deployment.product == "caveau" else self._seconds
        return wait_for(lambda: self._request(node, "GET", "kv/secret-new")[1].get("data") == {"value": "new"}, seconds)

    def _scrub_finds_damage(self, node):
        """Run the scrub now instead of a minute after the unseal, and add its findings to the errors.

        Only the scrub finds a damaged key that is still in order. Until then, the secret seems not to exist.
        """
        self._request(node, "POST", "sys/storage/verify")
        status = {}

        def has_finished():
            status.update(self._request(node, "GET", "sys/storage/verify")[1].get("data") or {})
            return not status.get("running")

        wait_for(has_finished, self._seconds)
        problems = [problem for problem in status.get("problems", ()) if problem["kind"] in ("entry", "file")]
        self._errors += problems
        return bool(problems)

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
        is_caveau = self._deployment.product == "caveau"
        if is_caveau and not self._serves_everything(self._victim):
            return None
        if not all(map(self._accepts_writes, nodes)):
            return self._fail(DOWN, "a node does not accept writes")
        if is_caveau and not wait_for(self._cluster_is_healthy, self._seconds):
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
        is_complete = state.get("healthy") and len(state["voters"]) == self._deployment.size
        return is_complete and not self._scrub_finds_damage(self._victim)

    # A single node

    def _run_single_node(self):
        """Start the node, run the repair command if an error names it, and compare the secrets with the history."""
        node = self._victim
        values = self._start_and_read(node)
        is_usable = values is not None and _UNREADABLE not in values.values() and self._accepts_writes(node)
        self.result.outcome = INTACT
        if self._deployment.product == "caveau" and (not is_usable or self._scrub_finds_damage(node)):
            commands = _REPAIR_COMMAND.findall(f"{self._errors} {node.log}")
            if not commands:
                return self._fail(DOWN, "no error names a repair command")
            self.result.transcript += [*map(str, self._errors[-5:]), node.log]
            self._errors.clear()
            self.result.outcome = REPAIRED
            values = self._repair_files(node) if "repair" in commands else self._repair_entries(node)
        if values is None or not self._accepts_writes(node):
            return self._fail(DOWN, "the server does not serve requests")
        self._judge_loss(values)
        return self._survive_second_fault(node, values) if self._has_second_fault else None

    def _survive_second_fault(self, node, values):
        """Check that the node makes a new copy if it needs one, and heals from it without any further loss."""
        self.result.transcript.append(node.log)
        had_alarm = _ALARM in node.log

        def has_copy():
            problems = self._request(node, "GET", "sys/problems")[1]["data"]["problems"]
            return all(problem["kind"] != "storage_no_copy" for problem in problems)

        self._scrub_finds_damage(node)
        if not wait_for(has_copy, self._seconds):
            return self._fail(self.result.outcome, "the node has not made a new copy")
        node.stop()
        for file in node.data.glob("state-*"):
            file.unlink()
        if self._start_and_read(node) != values or (_ALARM in node.log and not had_alarm):
            self._fail(DOWN, "the node has not healed itself after a second fault")
        return None

    def _start_and_read(self, node):
        node.start()
        return self._read_all(node) if self._unseal(node) else None

    def _run_command(self, node, *arguments):
        code, self._report = node.run("operator", *arguments)
        self.result.transcript.append(self._report)
        return code

    def _repair_files(self, node):
        """Run ``operator repair`` on the stopped node, start it, and return its secrets."""
        node.stop(crash=False)
        keys = self._deployment.directory / "keys"
        if self._run_command(node, "repair", f"-config={node.config}", f"-keys-file={keys}", "-allow-older"):
            if _ADVISES_RESTORE not in " ".join(self._report.split()):
                return None
            return self._restore_snapshot(node)
        node.start()
        return self._read_after_repair(node) if self._unseal(node) else None

    def _restore_snapshot(self, node):
        """Follow the advice of a repair that would be worse than a restore, and return the secrets."""
        damaged = node.data.with_name("damaged")
        shutil.rmtree(damaged, ignore_errors=True)
        node.data.rename(damaged)
        node.data.mkdir()
        node.start()
        snapshot = max(damaged.glob("*/*.snap"))
        arguments = "raft", "snapshot", "restore", f"-address=http://{node.host}:8200", "-force", str(snapshot)
        if not node.wait_until_listening(self._seconds) or node.run("operator", *arguments)[0]:
            return None
        return self._read_all(node) if self._unseal(node) else None

    def _repair_entries(self, node):
        """Run ``operator verify -repair`` on the running node, and return its secrets."""
        (node.home / ".vault-token").write_text(self._token)
        self._run_command(node, "verify", f"-address=http://{node.host}:8200", "-repair")
        return self._read_after_repair(node)

    def _read_after_repair(self, node):
        """Read the secrets, with a new root token if the repair has reported that the old one may be lost."""
        may_be_lost = "token" in self._report.lower()
        if may_be_lost and self._request(node, "GET", "auth/token/lookup-self")[0] == 403:
            attempt = node.request("PUT", "sys/generate-root/attempt")[1]
            share = {"key": self._deployment.key, "nonce": attempt["nonce"]}
            generated = node.request("PUT", "sys/generate-root/update", body=share)[1]
            self._token = decode_token(generated["encoded_token"], attempt["otp"])["token"]
        return self._read_all(node)

    def _judge_loss(self, values):
        """Check that each loss was reported."""
        if not (lost := self._lost(values)):
            return
        self.result.outcome = REPORTED_LOSS
        if unreported := list(filter(partial(self._is_unreported, values), lost)):
            self.result.outcome = SILENT_LOSS
            if not (self._may_look_like_a_crash and values in self._deployment.history):
                self._fail(SILENT_LOSS, f"the loss of {unreported} was not reported")

    def _is_unreported(self, values, name):
        if _ALARM in self._victim.log:
            return False
        return not (values[name] is _UNREADABLE or name in self._report or _UNATTRIBUTED_LOSS.search(self._report))
