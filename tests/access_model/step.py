"""One operation in progress: its choices, and the effects that the rules permit it to have."""

from typing import NamedTuple

from caveau.tests.access_model.adversary import RACE, TACTICS, Adversary
from caveau.tests.access_model.policies import folders_of

ADMINISTRATORS = ("admin", "desk")
_USUAL_SHARE = 0.75
_SAME_SUBJECT_SHARE = 0.5
_FAVOURITE_SHARE = 0.6
_SUBJECTS = ("by", "user", "account", "holder", "from", "into")


class Impossible(Exception):
    """There is nothing to choose from, or a replayed choice is no longer available."""


class Violation(NamedTuple):
    """``summary`` is the same for all occurrences of a hole. ``rule`` is a number in SECURITY.md, or a topic."""

    rule: int | str
    summary: str
    detail: str


class Step:
    """Makes choices with ``random``, or replays ``choices``. With ``usual_only``, it makes no unusual choices."""

    def __init__(self, world, operation, *, random=None, choices=None, usual_only=False):
        self.world, self.operation, self.choices = world, operation, dict(choices or {})
        self._random, self._usual_share = random, 1 if usual_only else _USUAL_SHARE
        self.caller = None
        self.violations = []
        self.relocated = None  # if access must not grow: maps each secret to where it was before
        self.warnings = None  # of a move
        self.denied = []  # the method, path and reply of the caller's requests that were denied
        self.rehearsal = None  # the replies to a dry run and its request, and whether the dry run wrote anything

    def choose(self, label, options, usual=()):
        """Choose one of ``options``, most often one of ``usual``. For a dict, return the value of the chosen key."""
        names = list(options)
        if self._random and names:
            preferred = [name for name in names if name in usual]
            pool = preferred if preferred and self._random.random() < self._usual_share else names
            # Features meet only if they concern the same thing, so the previous subject is often chosen again.
            subjects = [name for name in pool if name in self.world.subjects]
            if label in _SUBJECTS and subjects and self._random.random() < _SAME_SUBJECT_SHARE:
                pool = subjects
            favourites = [name for name in names if name in self.world.favourites]
            if favourites and self._random.random() < _FAVOURITE_SHARE:
                pool = favourites
            self.choices[label] = self._random.choice(pool)
            if label in _SUBJECTS:
                self.world.subjects.append(self.choices[label])
        if label not in self.choices or self.choices[label] not in names:
            raise Impossible
        return options[self.choices[label]] if isinstance(options, dict) else self.choices[label]

    def actor(self, usual=ADMINISTRATORS):
        """Choose the token that sends the operation's requests."""
        working = {name: token for name, token in self.world.actors.items() if token.works}
        self.caller = self.choose("by", working, usual)
        return self.caller

    def member(self):
        """Choose a caller whose token belongs to a user."""
        tokens = {name: token for name, token in self.world.actors.items() if token.works and token.entity}
        self.caller = self.choose("by", tokens)
        return self.caller

    def send(self, method, path, /, **data):
        reply = self.world.client.send(self.caller.secret, method, path, **data)
        if reply.status == 403:
            self.denied.append((method, path, reply))
        return reply

    def take_away(self, entity, method, path, /, **data):
        """Send a request that removes access of ``entity``, or of any user if that is empty, who may oppose it."""
        return self._send_opposed(TACTICS, entity or self.user("adversary"), method, path, data)

    def give_up(self, path, /, **data):
        """Send a request that removes the caller's own access, which a thief may oppose.

        The thief exhausts no quota, because a quota cannot tell two holders of the same account apart.
        """
        return self._send_opposed([RACE], self.caller.entity, "update", path, data)

    def _send_opposed(self, tactics, entity, method, path, data):
        tactic = self.choose("adversary's tactic", ["none", *tactics, *tactics[:1]])
        if tactic == "none":
            return self.send(method, path, **data)
        opposed = Adversary(self.world, entity).oppose(tactic, self.caller.secret, method, path, data)
        if self.world.client.record(method, path, opposed):
            return opposed
        # The request was authorized if it succeeds without the adversary.
        if reply := self.send(method, path, **data):
            self.violate(4, f"{self.operation} fails if its target {tactic}", f"{method} {path}: {opposed}")
        return reply

    def rehearse(self, method, path, /, **data):
        """Send a request, possibly after a dry run of it."""
        if not self.choose("dry run first", [False, True]):
            return self.send(method, path, **data)
        stored = self.world.client.stored()
        dry = self.send(method, path, dry_run=True, **data)
        has_written = self.world.client.stored() != stored
        real = self.send(method, path, **data)
        self.rehearsal = dry, real, has_written
        return real

    def post(self, path, /, **data):
        return self.send("update", path, **data)

    def user(self, label="user"):
        return self.choose(label, self.world.users())

    def account(self):
        return self.choose("account", self.world.accounts)

    def holders(self):
        """Return the path under ``identity/`` of each user and group."""
        holders = {name: f"entity/id/{id_}" for name, id_ in self.world.users().items()}
        return holders | {name: f"group/id/{id_}" for name, id_ in sorted(self.world.directory.groups.items())}

    def holder(self, usual=None):
        """Choose the path of a user or group. ``usual`` is a predicate of that path."""
        holders = self.holders()
        return self.choose("holder", holders, [name for name, path in holders.items() if usual and usual(path)])

    def location(self, label="path"):
        """Choose a KV mount and a secret or folder in it."""
        locations = {}
        for mount, secret in self.world.directory.secrets:
            locations |= {mount.name + path: (mount, path) for path in (*folders_of(secret), secret)}
        return self.choose(label, locations)

    def violate(self, rule, summary, detail=""):
        self.violations.append(Violation(rule, summary, detail))
