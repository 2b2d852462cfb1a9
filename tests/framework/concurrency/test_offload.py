import asyncio
import os
import threading

import pytest
from caveau.framework.concurrency.offload import run_in_thread, run_keygen


async def test_results_and_errors_return_to_their_callers():
    def half(number):
        if number % 2:
            raise ValueError(number)
        return number // 2, threading.current_thread() is threading.main_thread()

    outcomes = await asyncio.gather(*(run_in_thread(half, number) for number in range(50)), return_exceptions=True)
    for number, outcome in enumerate(outcomes):
        if number % 2:
            assert isinstance(outcome, ValueError)
            assert outcome.args == (number,)
        else:
            assert outcome == (number // 2, False)


async def test_work_goes_on_after_a_request_was_cancelled():
    started, release = threading.Event(), threading.Event()

    def slow():
        started.set()
        assert release.wait(10)

    waiting = asyncio.create_task(run_in_thread(slow))
    await asyncio.to_thread(started.wait, 10)
    waiting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiting
    release.set()
    assert await run_in_thread(lambda: "next") == "next"


@pytest.mark.skipif((os.cpu_count() or 1) < 2, reason="there is one thread for each CPU")
async def test_slow_work_does_not_block_later_work():
    passed = threading.Event()
    assert await asyncio.gather(run_in_thread(passed.wait, 10), run_in_thread(passed.set)) == [True, None]


async def test_stop_iteration_becomes_a_runtime_error():
    """A future cannot hold StopIteration. If that were not handled, other callers would wait forever."""

    def stops():
        raise StopIteration

    first, second = await asyncio.gather(run_in_thread(stops), run_in_thread(lambda: "second"), return_exceptions=True)
    assert isinstance(first, RuntimeError)
    assert second == "second"


async def test_keys_are_generated_at_normal_priority():
    """Otherwise, clients would time out on a busy machine."""

    def priority():
        return os.getpriority(os.PRIO_PROCESS, threading.get_native_id())

    assert await run_keygen(priority) == priority()


def test_each_event_loop_gets_its_own_results():
    async def submit_all():
        return await asyncio.gather(*(run_in_thread(lambda number=number: number) for number in range(9)))

    for _ in range(3):
        assert asyncio.run(submit_all()) == list(range(9))
