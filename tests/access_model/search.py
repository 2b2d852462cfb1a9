"""Generates random runs, and collects what they find."""

import time
from collections import Counter
from contextlib import closing
from itertools import count
from random import Random

from caveau.tests.access_model.run import Run
from caveau.tests.access_model.themes import COMMON, THEMES

_STEPS_PER_RUN = 20
_SECOND_THEME_SHARE = 0.4
_COMMON_SHARE = 0.3
_UNDO_SHARE = 0.1  # Without it, most steps of a run would find its users locked out.
_ENDINGS = ("recover_everyone",) * 3 + ("offboard_everyone",) * 2 + ("lock_down",)
_ENDING_SHARE = 0.4


class Search:
    """Collects the first violation of each kind. A violation does not end a run, so one hole does not hide another."""

    def __init__(self, on_violation=lambda violation, sequence: None):
        self.violations, self.counts = {}, Counter()
        self.accepted, self.rows = set(), set()  # see ``Run.accepted``, and the manual's rows that had a credential
        self._on_violation = on_violation

    def explore(self, seed, number):
        """Perform one run. Consecutive numbers go through all themes."""
        random, themes = Random(f"{seed} {number}"), list(THEMES.values())
        chosen = [themes[number % len(themes)], *random.sample(themes, random.random() < _SECOND_THEME_SHARE)]
        operations = [name for theme in chosen for name in theme.operations.split()]
        operations += [name for name in COMMON.split() if random.random() < _COMMON_SHARE]
        with closing(Run.populated(random, chosen)) as run:
            try:
                for _ in range(_STEPS_PER_RUN):
                    run.perform(random.choice(operations), random=random)
                    if random.random() < _UNDO_SHARE:
                        run.undo(random)
                run.undo(random)
                if random.random() < _ENDING_SHARE:
                    run.end(random.choice(_ENDINGS), random=random)
            except Exception as error:
                error.add_note(f"{run.world.ledger.operation} failed in run {number}, after {run.sequence}")
                raise
        self._collect(run)

    def explore_for(self, seed, seconds):
        deadline = time.monotonic() + seconds
        for number in count():
            if time.monotonic() >= deadline:
                return
            self.explore(seed, number)

    def _collect(self, run):
        self.counts.update(runs=1, steps=len(run.sequence) - 1)
        self.accepted |= run.accepted
        self.rows |= {credential.row for credential in run.world.ledger.all}
        for summary, finding in run.violations.items():
            if summary not in self.violations:
                self.violations[summary] = finding
                self._on_violation(*finding)
