import itertools
import math
import random

import pytest

from .linearizable import Kind, Operation, Register, is_linearizable


def write(began: float, ended: float, value: str, version: int | None = None) -> Operation:
    return Operation(Kind.WRITE, began, ended, value, version)


def read(began: float, ended: float, value: str | None, version: int) -> Operation:
    return Operation(Kind.READ, began, ended, value, version)


def cas(began: float, ended: float, value: str, expected: int) -> Operation:
    version = expected + 1 if ended < math.inf else None
    return Operation(Kind.CAS, began, ended, value, version, expected)


def refused(began: float, ended: float, expected: int) -> Operation:
    return Operation(Kind.REFUSED, began, ended, expected=expected)


def delete(began: float, ended: float) -> Operation:
    return Operation(Kind.DELETE, began, ended)


NEVER = math.inf
GOOD = {
    "nothing": [],
    "one after the other": [write(0, 1, "a", 1), read(2, 3, "a", 1), delete(4, 5), read(6, 7, None, 1)],
    "a read during a write sees it": [write(0, 9, "a", 1), read(1, 2, "a", 1)],
    "a read during a write does not": [write(0, 9, "a", 1), read(1, 2, None, 0), read(3, 4, "a", 1)],
    "two writes at once": [write(0, 9, "a", 2), write(0, 9, "b", 1), read(10, 11, "a", 2)],
    "without an answer, and done": [write(0, NEVER, "a"), read(1, 2, "a", 1)],
    "without an answer, and not done": [write(0, NEVER, "a"), read(1, 2, None, 0), write(3, 4, "b", 1)],
    "without an answer, and done long after": [write(0, NEVER, "a"), write(1, 2, "b", 1), read(3, 4, "a", 2)],
    "a version that nobody has seen": [write(0, NEVER, "a"), write(1, 2, "b", 2), read(3, 4, "b", 2)],
    "cas": [cas(0, 1, "a", 0), refused(2, 3, 0), cas(4, 5, "b", 1), read(6, 7, "b", 2)],
    "a delete without an answer": [write(0, 1, "a", 1), delete(2, NEVER), read(3, 4, "a", 1), read(5, 6, None, 1)],
}
BAD = {
    "a stale read": [write(0, 1, "a", 1), write(2, 3, "b", 2), read(4, 5, "a", 1)],
    "a lost write": [write(0, 1, "a", 1), read(2, 3, None, 0)],
    "a lost write that was written over": [write(0, 1, "a", 1), write(2, 3, "b", 1)],
    "back in time": [write(0, 9, "a", 1), read(1, 2, "a", 1), read(3, 4, None, 0)],
    "read, and called failed": [read(1, 2, "a", 1)],
    "done twice": [write(0, NEVER, "a"), read(1, 2, "a", 1), read(3, 4, "a", 2)],
    "done before it was asked for": [read(0, 1, "a", 1), write(2, 3, "a", 1)],
    "cas on what is not there": [write(0, 1, "a", 1), write(2, 3, "b", 2), cas(4, 5, "c", 1)],
    "two of the same cas": [cas(0, 9, "a", 0), cas(0, 9, "b", 0)],
    "cas refused for no reason": [write(0, 1, "a", 1), refused(2, 3, 1)],
    "a delete that was lost": [write(0, 1, "a", 1), delete(2, 3), read(4, 5, "a", 1)],
    "a delete that nobody asked for": [write(0, 1, "a", 1), read(2, 3, None, 1)],
    "a version too many": [write(0, NEVER, "a"), write(1, 2, "b", 3)],
}


@pytest.mark.parametrize("name", GOOD)
def test_linearizable_histories(name: str) -> None:
    assert is_linearizable(GOOD[name])


@pytest.mark.parametrize("name", BAD)
def test_non_linearizable_histories(name: str) -> None:
    assert not is_linearizable(BAD[name])


def test_agrees_with_brute_force() -> None:
    rng = random.Random(1)
    counts = [0, 0]
    for _ in range(800):
        history = [_random_operation(rng) for _ in range(rng.randint(2, 5))]
        verdict = is_linearizable(history)
        assert verdict == _brute_force_check(history), history
        counts[verdict] += 1
    assert min(counts) > 100


def test_a_long_history_with_many_unknown_outcomes() -> None:
    history, at, version = [], 0.0, 0
    for number in range(60):
        history += [write(at, NEVER, f"lost{number}"), delete(at, NEVER)]
    for number in range(200):
        version += 1 if number % 30 else 2  # One of the lost writes took effect.
        history += [write(at, at + 3, f"{number}", version), read(at + 3.5, at + 4, f"{number}", version)]
        at += 4
    assert is_linearizable(history)
    assert not is_linearizable([*history, read(at, at + 1, "0", 1)])


def _random_operation(rng: random.Random) -> Operation:
    began = rng.randint(0, 9)
    ended, value = began + rng.randint(1, 5), rng.choice("ab")
    make = rng.choice(
        [
            lambda: write(began, ended, value, rng.randint(1, 2)),
            lambda: write(began, NEVER, value),
            lambda: read(began, ended, *rng.choice([("a", 1), ("b", 1), ("b", 2), (None, 0), (None, 1)])),
            lambda: cas(began, rng.choice([ended, NEVER]), value, rng.randint(0, 1)),
            lambda: refused(began, ended, rng.randint(0, 1)),
            lambda: delete(began, rng.choice([ended, NEVER])),
        ]
    )
    return make()


def _brute_force_check(history: list[Operation]) -> bool:
    """Check linearizability by trying every permutation."""
    required = [operation for operation in history if operation.has_response]
    optional = [operation for operation in history if not operation.has_response]
    for count in range(len(optional) + 1):
        for subset in itertools.combinations(optional, count):
            for order in itertools.permutations([*required, *subset]):
                if any(b.ended < a.began for a, b in itertools.combinations(order, 2)):
                    continue
                register: Register | None = Register()
                for operation in order:
                    register = register and register.apply(operation)
                if register is not None:
                    return True
    return False
