"""Every background job reports to the list of problems."""

import re

from caveau.framework.problem_kinds import KINDS
from caveau.tests.support.background_tasks import PACKAGES, ROOT, declared_tasks, started_tasks


def test_every_task_reports_problems_or_is_not_a_job():
    assert started_tasks() == declared_tasks().keys(), "update tests/support/background_tasks.txt"


def test_every_job_reports_the_kinds_that_it_declares():
    derived = (ROOT / "server/wiring/problems.py").read_text()
    for task, (kinds, reporter) in declared_tasks().items():
        source = (ROOT / (reporter or task.split()[0])).read_text()
        for kind in kinds:
            assert kind in KINDS, task
            assert (
                re.search(f'"(storage_)?{kind.removeprefix("storage_")}"', source) or f'derive("{kind}"' in derived
            ), task


def test_no_retry_loop_only_logs():
    for file in (file for package in PACKAGES for file in (ROOT / package).rglob("*.py")):
        source = file.read_text()
        assert source.count("tasks.retry_until_success(") <= source.count("job="), file
        for body in re.findall(r"async def due\(self, storage.*?(?=\n\n(?:    )?\S|\Z)", source, re.DOTALL):
            assert "except " not in body or ".fail(" in body, file
