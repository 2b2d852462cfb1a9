"""The Hypothesis state machine. Hypothesis enables a random subset of the steps in each run (swarm testing)."""

import json
import time
from collections import Counter
from contextlib import closing
from random import Random

import hypothesis
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test

from .run import Run
from .steps import STEPS

_SETTINGS = hypothesis.settings(
    max_examples=20, stateful_step_count=10, phases=[hypothesis.Phase.generate], database=None, deadline=None,
    suppress_health_check=list(hypothesis.HealthCheck),
)  # fmt: skip
_WEIGHTS = {
    "write": 3,
    "wait": 3,
    "restore": 2,
    "schedule": 3,
    "rotate_seal_key": 2,
    "swap_sticks": 2,
    "change_leader": 2,
    "hang": 2,
}
_WEIGHTED_STEPS = [name for name in STEPS for _ in range(_WEIGHTS.get(name, 1))]
_BEFORE_UPGRADE = ("write", "wait", "schedule", "rekey", "lock_down", "rotate_root_key")
_UPGRADE_SHARE = 0.15


def _choose(name, random):
    return {"do": name} | {argument: random.choice(values) for argument, values in STEPS[name][1].items()}


class Search:
    """Collects the first violation of each kind. Most do not end a run, so one bug does not hide another."""

    def __init__(self, transit_address, *, upgrades=True):
        self.violations, self.counts = {}, Counter()
        self._transit_address, self._upgrades = transit_address, upgrades

    def explore_for(self, seed, seconds):
        deadline, search = time.monotonic() + seconds, self

        class Life(RuleBasedStateMachine):
            run = None

            @initialize()
            def begin(self):
                # Hypothesis chooses only the steps, because it prefers simple and repeated arguments.
                self.random = Random(f"{seed} {search.counts['runs']}")
                if time.monotonic() < deadline:
                    self.run = Run(search._choose_setup(self.random), search._transit_address)
                    for name in ("write", "schedule", "copy_data"):
                        self.run.perform(_choose(name, self.random))

            def teardown(self):
                if self.run:
                    search._finish(self.run)

        for number, name in enumerate(_WEIGHTED_STEPS):
            setattr(Life, f"{name}_{number}", _rule(name, number))
        while time.monotonic() < deadline:
            run_state_machine_as_test(hypothesis.seed(f"{seed} {self.counts['runs']}")(Life), settings=_SETTINGS)

    def _choose_setup(self, random):
        setup = {
            "storage": random.choice(("raft", "file")),
            "seal": random.choice(("shamir", "static", "transit")),
            "may_read_s3": random.random() < 0.5,
            "limits_space": random.random() < 0.3,
        }
        if random.random() < _UPGRADE_SHARE and self._upgrades:
            setup["limits_space"] = False  # the earlier release would exceed it
            names = "schedule", *random.choices(_BEFORE_UPGRADE, k=4)
            setup["before_upgrade"] = [_choose(name, random) for name in names]
            if "rotate_root_key" in names or ("rekey" in names and setup["seal"] != "shamir"):
                # As CHANGELOG.md says, because 0.7.0 does not record when these keys were replaced.
                setup["before_upgrade"].append({"do": "wait", "days": 1})
            self.counts["upgrades"] += 1
        return setup

    def _finish(self, run):
        with closing(run):
            run.finish()
        self.counts.update(runs=1, steps=len(run.sequence) - 1)
        for summary in run.violations.keys() - self.violations.keys():
            self.violations[summary] = run.violations[summary]
            print(f"Run {self.counts['runs']}: {run.violations[summary]}\n", flush=True)


def _rule(name, number):
    def perform(life):
        try:
            if life.run:  # Otherwise, the deadline has passed.
                life.run.perform(_choose(name, life.random))
                # A search has too few runs for Hypothesis to get far beyond repeating one step.
                life.run.perform(_choose(life.random.choice(_WEIGHTED_STEPS), life.random))
        except Exception as error:
            error.add_note(json.dumps(life.run.sequence))
            raise

    perform.__name__ = f"{name}_{number}"
    return rule()(perform)
