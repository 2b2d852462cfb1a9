"""Performs a sequence of operations on a new server, and checks the rules after each."""

import json
from contextlib import closing, suppress

from caveau.tests.access_model import policies
from caveau.tests.access_model.endings import ENDINGS
from caveau.tests.access_model.operations import OPERATIONS
from caveau.tests.access_model.rules import audit, denials, dry_runs, factors, grants, lifetimes, webhooks
from caveau.tests.access_model.step import Impossible, Step
from caveau.tests.access_model.themes import UNDOING
from caveau.tests.access_model.world import NAMESPACE, World, may_grant


class Run:
    """``sequence`` has the arguments of the world, and then each operation with its choices."""

    def __init__(self, namespace, duties, audited, *, uses_secrets=True):
        self.world = World(namespace, duties, audited)
        self.sequence = [{"namespace": namespace, "duties": duties, "audited": audited}]
        self.violations = {}  # the first of each kind, with the sequence that led to it
        self.accepted = set()  # the method and path of each request by an operation that succeeded
        self._prober, self._is_probed = grants.Prober(self.world) if uses_secrets else None, False
        factors.check_logins(Step(self.world, "setup"))

    @classmethod
    def populated(cls, random, themes):
        """Return a run in a random world, with things for the operations of these themes to affect."""
        duties = [duty for duty in policies.DUTIES if random.random() < 0.8]
        namespace, uses_secrets = random.choice(["", "", NAMESPACE]), any(theme.uses_secrets for theme in themes)
        run = cls(namespace, duties, audited=random.random() < 0.2, uses_secrets=uses_secrets)
        run.world.favourites = {name for theme in themes for name in theme.favourites.split()}
        for operation in (name for theme in themes for name in theme.opening.split()):
            if random.random() < 0.8:
                run.perform(operation, random=random, usual_only=True, probe=False)
        return run

    def undo(self, random):
        """Bring back one of each kind of thing that is disabled or deleted."""
        for operation in UNDOING.split():
            self.perform(operation, random=random)

    def end(self, ending, **choosing):
        """Perform one of the ``ENDINGS``, after which the run can only be closed. Return its requests."""
        step, client = Step(self.world, ending, **choosing), self.world.client
        client.log = requests = []
        with suppress(Impossible):
            ENDINGS[ending](step)
        client.log = None
        self.sequence.append({"do": ending} | step.choices)
        denials.check_replies(step, requests)
        self._collect(step)
        return requests

    def close(self):
        self.world.client.close()

    def perform(self, operation, *, probe=True, **choosing):
        """Perform one operation, check the rules, and return the operation's requests.

        ``probe=False`` skips the expensive checks, which log in with every account and use the secrets.
        """
        world, client = self.world, self.world.client
        if probe and not self._is_probed:
            factors.check_logins(Step(world, "setup"))
            world.look()
            webhooks.check_deliveries(setup := Step(world, "setup"))
            self._collect(setup)
            if self._prober:
                self._prober.probe()
        self._is_probed = probe
        step, before, time = Step(world, operation, **choosing), world.directory, client.now
        granters = {token for token in world.actors.values() if may_grant(token)}
        if world.audit_log:
            world.audit_log.write_text("")
        world.ledger.operation, client.log = operation, (requests := [])
        try:
            OPERATIONS[operation](step)
        except Impossible:
            if client.now == time and not requests:
                return []
        finally:
            client.log = None
        self.sequence.append({"do": operation} | step.choices)
        self.accepted |= {f"{method} {path}" for method, path, reply in requests if reply}
        if world.audit_log:
            audit.check_log(step, requests)
        world.look()
        time = client.now
        denials.check_replies(step, requests)
        if step.rehearsal:
            dry_runs.check_rehearsal(step)
        grants.check_changes(step, before, step.caller in granters)
        lifetimes.check_aliases(step)
        lifetimes.check_credentials(step)
        # If a rejected operation made a login easier, the check after a later operation finds that.
        factors.check_logins(step, everyone=probe and any(reply for _, _, reply in requests))
        if client.now != time:  # A token may have expired while a login waited for a TOTP code.
            world.look()
        factors.check_passkeys(step)
        if probe:
            webhooks.check_deliveries(step)
        if probe and self._prober:
            old_access = self._prober.access
            self._prober.probe()
            grants.check_access(step, self._prober.access)
            if step.relocated is not None:
                grants.check_relocation(step, before, old_access, self._prober.access)
        self._collect(step)
        return requests

    def _collect(self, step):
        for violation in step.violations:
            self.violations.setdefault(violation.summary, (violation, list(self.sequence)))


def replay(sequence, show=None):
    """Repeat a sequence, and return its violations. ``show`` receives each step and its requests."""
    with closing(Run(**sequence[0])) as run:
        for choices in sequence[1:]:
            perform = run.end if choices["do"] in ENDINGS else run.perform
            requests = perform(choices["do"], choices={key: value for key, value in choices.items() if key != "do"})
            if show:
                show(choices, requests)
        return run.violations


def shorten(violation, sequence):
    """Return the violation and its sequence, without the steps that it does not need."""
    size = len(sequence) // 2
    while size:
        for start in reversed(range(1, len(sequence) - 1, size)):
            candidate = sequence[:start] + sequence[min(start + size, len(sequence) - 1) :]
            if len(candidate) < len(sequence):
                violation, sequence = replay(candidate).get(violation.summary, (violation, sequence))
        size //= 2
    return violation, sequence


def describe(violation, sequence):
    lines = ",\n ".join(json.dumps(step) for step in sequence)
    rule = f"Rule {violation.rule}" if isinstance(violation.rule, int) else violation.rule
    return f"{rule}: {violation.summary}. {violation.detail}\n[{lines}]"
