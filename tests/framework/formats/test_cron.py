"""Cron schedules run at the same times as in Vault."""

from datetime import UTC, datetime

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework.toolkit.schedules import Schedule

# Expression, start, and the next three times in 2026 (UTC), as computed by robfig/cron v3.0.1 with the options of
# Vault's SDK (Minute | Hour | Dom | Month | Dow).
VAULT_TIMES = [
    # Both day fields are restricted, so either may match. A step greater than 1 restricts a field.
    ("0 3 */2 * MON", "01-01T12:00", "01-03T03:00 01-05T03:00 01-07T03:00"),
    ("0 3 ?/2 * MON", "01-01T12:00", "01-03T03:00 01-05T03:00 01-07T03:00"),
    ("0 3 15 * */3", "01-01T12:00", "01-03T03:00 01-04T03:00 01-07T03:00"),
    ("0 3 1-31 * MON", "01-01T12:00", "01-02T03:00 01-03T03:00 01-04T03:00"),
    ("0 3 15 * 0-6", "01-01T12:00", "01-02T03:00 01-03T03:00 01-04T03:00"),
    ("0 3 */10,2 * MON", "01-01T12:00", "01-02T03:00 01-05T03:00 01-11T03:00"),
    ("0 3 31 2 MON", "01-01T12:00", "02-02T03:00 02-09T03:00 02-16T03:00"),
    # One day field is unrestricted, so only the other one counts.
    ("0 3 */1 * MON", "01-01T12:00", "01-05T03:00 01-12T03:00 01-19T03:00"),
    ("0 3 5,* * TUE", "01-01T12:00", "01-06T03:00 01-13T03:00 01-20T03:00"),
    ("0 3 15 * MON,?", "01-01T12:00", "01-15T03:00 02-15T03:00 03-15T03:00"),
    ("0 3 */2 * *", "01-01T12:00", "01-03T03:00 01-05T03:00 01-07T03:00"),
    ("0 3 ? * sun", "01-01T12:00", "01-04T03:00 01-11T03:00 01-18T03:00"),
    # The week ends on Saturday. Go also accepts signs, empty terms and anything after `*-`.
    ("0 3 * * 1/2", "01-01T12:00", "01-02T03:00 01-05T03:00 01-07T03:00"),
    ("0 3 * * FRI/2", "01-01T12:00", "01-02T03:00 01-09T03:00 01-16T03:00"),
    ("+0 3,,4, * * *-2", "01-01T12:00", "01-02T03:00 01-02T04:00 01-03T03:00"),
    # Time zones.
    ("CRON_TZ=Asia/Kathmandu 0 3 * * MON", "01-01T12:00", "01-04T21:15 01-11T21:15 01-18T21:15"),
    ("TZ=Asia/Tokyo  0 3 * * *", "01-01T12:00", "01-01T18:00 01-02T18:00 01-03T18:00"),
    ("CRON_TZ= 0 3 * * *", "01-01T12:00", "01-02T03:00 01-03T03:00 01-04T03:00"),
    ("TZ=Etc/GMT+5 0 3 * * *", "01-01T12:00", "01-02T08:00 01-03T08:00 01-04T08:00"),
    # Daylight saving time: a skipped time does not run, and a repeated time runs twice.
    ("CRON_TZ=America/New_York 30 2 * * *", "03-07T00:00", "03-07T07:30 03-09T06:30 03-10T06:30"),
    ("CRON_TZ=America/New_York 30 1 * * *", "11-01T00:00", "11-01T05:30 11-01T06:30 11-02T06:30"),
    ("CRON_TZ=America/New_York 0,45 1 * * *", "11-01T05:10", "11-01T05:45 11-01T06:00 11-01T06:45"),
    ("CRON_TZ=Europe/Berlin 30 2 * * *", "03-28T00:00", "03-28T01:30 03-30T00:30 03-31T00:30"),
    ("CRON_TZ=Europe/Berlin 30 2 * * *", "10-24T12:00", "10-25T00:30 10-25T01:30 10-26T01:30"),
    ("CRON_TZ=Europe/Berlin 0 * * * *", "10-24T23:30", "10-25T00:00 10-25T01:00 10-25T02:00"),
]


def next_times(expression, start):
    schedule = Schedule(rotation_schedule=expression)
    schedule.check()
    moment, times = datetime.fromisoformat(f"2026-{start}Z").timestamp(), []
    for _ in range(3):
        moment = schedule.next_rotation(moment)
        times.append(datetime.fromtimestamp(moment, UTC).strftime("%m-%dT%H:%M"))
    return " ".join(times)


@pytest.mark.parametrize(("expression", "start", "expected"), VAULT_TIMES)
async def test_times_match_vault(expression, start, expected):
    assert next_times(expression, start) == expected


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("0 3 * * 7", "01-04T03:00 01-11T03:00 01-18T03:00"),
        ("0 3 L * *", "01-31T03:00 02-28T03:00 03-31T03:00"),
        ("0 3 * * 5L", "01-30T03:00 02-27T03:00 03-27T03:00"),
        ("0 3 * * MON#2", "01-12T03:00 02-09T03:00 03-09T03:00"),
    ],
)
def test_extensions_that_vault_lacks_are_accepted(expression, expected):
    assert next_times(expression, "01-01T12:00") == expected


def test_a_day_that_starts_with_a_skipped_hour_counts_like_any_other():
    """In Santiago, 6 September starts at 01:00. Vault also runs on that day, although it is an even one."""
    assert next_times("TZ=America/Santiago 0 0,7 */2 * *", "09-05T12:00") == "09-07T03:00 09-07T10:00 09-09T03:00"


@pytest.mark.parametrize("zone", ["Mars/Olympus", "Europe", "../zoneinfo/UTC", "/UTC", "zone.tab", "__init__/x", "a\0"])
def test_an_unknown_time_zone_is_rejected(zone):
    with pytest.raises(InvalidRequest, match="unknown time zone"):
        Schedule(rotation_schedule=f"CRON_TZ={zone} 0 3 * * *").check()


@pytest.mark.parametrize(
    "expression",
    [
        "@daily", "TZ=UTC", "TZ=UTC 0 3 * *", "TZ=UTC 0 0 3 * * *", "cron_tz=UTC 0 3 * * *", "0 3 *,32 * *",
        "0 3 */0 * *", "0 3 , * *", "1+2 3 * * *", "TZ=America/New_York * 2 * 3 SUN#2",
    ],
)  # fmt: skip
def test_invalid_expressions_and_those_that_never_match_are_rejected(expression):
    with pytest.raises(InvalidRequest, match="not a cron expression"):
        Schedule(rotation_schedule=expression).check()
