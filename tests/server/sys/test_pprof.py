"""``sys/pprof``: profiles contain code locations and never data."""

import asyncio
import threading

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied, RateLimited
from caveau.server.telemetry import profiles
from caveau.tests.server.overhttp import serving


async def text(server, name, **data):
    response = await server.call("read", f"sys/pprof/{name}", data)
    assert response.content_type == "text/plain; charset=utf-8"
    return response.body.decode()


async def test_all_profiles_can_be_read(server):
    assert (await text(server, "")).startswith("goroutine: ")


async def test_tasks_and_threads(server):
    async def waiting_for_something():
        await asyncio.Event().wait()

    task = asyncio.create_task(waiting_for_something())
    await asyncio.sleep(0)
    profile = await text(server, "goroutine")
    task.cancel()
    assert "waiting_for_something" in profile
    assert "thread\n#\t" in profile


async def test_objects_by_type(server):
    profile = await text(server, "heap")
    assert " builtins.dict\n" in profile
    assert server.root not in profile


async def test_cpu_profile(server):
    profile = await text(server, "profile", seconds="0.1")
    assert all(line.rpartition(" ")[2].isdigit() for line in profile.splitlines())
    assert ";" in profile


async def test_only_one_profile_can_run_at_a_time(server, monkeypatch):
    finish = threading.Event()
    monkeypatch.setattr(profiles, "cpu_profile", lambda _: str(finish.wait(60)))
    first = asyncio.create_task(text(server, "profile"))
    await asyncio.sleep(0)
    with pytest.raises(RateLimited):
        await text(server, "profile")
    finish.set()
    assert await first == await text(server, "profile") == "True"


@pytest.mark.parametrize(
    ("name", "data", "message"),
    [
        ("profile", {"seconds": 61}, "at most 60"),
        ("profile", {"seconds": 0}, "more than 0"),
        ("mutex", {}, "mutex is only available in Go's runtime; available here: goroutine, heap, profile"),
    ],
)
async def test_invalid_profile_requests_are_rejected(server, name, data, message):
    with pytest.raises(InvalidRequest, match=message):
        await text(server, name, **data)


async def test_profiles_need_a_token_unless_the_listener_allows_unauthenticated_access(server):
    with pytest.raises(PermissionDenied):
        await server.call("read", "sys/pprof/heap", token="")
    async with serving(server) as client:
        assert (await client.request("GET", "/v1/sys/pprof/heap", token="")).status == 403
    async with serving(server, unauthenticated_pprof_access=True) as client:
        assert (await client.request("GET", "/v1/sys/pprof/heap", token="")).status == 200
        assert (await client.request("GET", "/v1/sys/pprof/", token="")).status == 200
        assert (await client.request("GET", "/v1/sys/pprof", token="")).status == 200
        assert (await client.request("GET", "/v1/sys/metrics", token="")).status == 403
