"""The resolver, on a system resolver that the test controls."""

import asyncio
import socket
import threading
from collections import Counter

import pytest
from caveau.framework.clients import resolver
from caveau.framework.clients.dialing import new_event_loop
from caveau.framework.clients.http_client import HttpClient
from caveau.tests.storage.seals.fake_kms import serve_json

FAILING, NO_SUCH_NAME = socket.EAI_AGAIN, socket.EAI_NONAME


class System:
    """Resolves every name to ``answer``, which is an address or an error code. Names in ``hanging`` wait."""

    def __init__(self):
        self.answer, self.hanging, self.released, self.lookups = "127.0.0.1", set(), threading.Event(), Counter()
        self._numeric = resolver._system_getaddrinfo

    def __call__(self, host, port, family=0, type=0, proto=0, flags=0):
        if host.endswith(".test"):
            self.lookups[host] += 1
            if host in self.hanging:
                self.released.wait()
            if isinstance(host := self.answer, int):
                raise socket.gaierror(host, "failed")
        return self._numeric(host, port, family, type, proto, flags | socket.AI_NUMERICHOST)


@pytest.fixture
def system(monkeypatch):
    monkeypatch.setattr(resolver, "_system_getaddrinfo", fake := System())
    monkeypatch.setattr(resolver, "_last_answers", {})
    monkeypatch.setattr(resolver, "_USE_LAST_ANSWER_AFTER_SECONDS", 60.0)
    yield fake
    lookups = [*resolver._lookups.values()]
    fake.released.set()
    for lookup in lookups:
        lookup.answer.result()


def address_of(name):
    ((*_, address),) = resolver.getaddrinfo(name, 443, type=socket.SOCK_STREAM)
    return address


def test_the_last_answer_is_used_only_while_the_resolver_is_failing(system):
    for system.answer, expected in (("127.0.0.1", "127.0.0.1"), ("127.0.0.2", "127.0.0.2"), (FAILING, "127.0.0.2")):
        assert address_of("db.test") == (expected, 443)
    for system.answer in (NO_SUCH_NAME, FAILING):
        with pytest.raises(socket.gaierror) as failure:
            address_of("db.test")
        assert failure.value.errno == system.answer


def test_the_last_answer_is_used_while_the_resolver_hangs(system, monkeypatch):
    address_of("db.test")
    system.hanging.add("db.test")
    monkeypatch.setattr(resolver, "_USE_LAST_ANSWER_AFTER_SECONDS", 0.01)
    assert address_of("DB.test") == ("127.0.0.1", 443)
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        assert runner.run(runner.get_loop().getaddrinfo("db.test", 1))[0][4] == ("127.0.0.1", 1)


def test_hanging_names_are_looked_up_once_and_delay_no_other(system):
    system.hanging = {f"{number}.test" for number in range(40)}

    async def connect(port):
        waiting = [asyncio.create_task(asyncio.open_connection(name, port)) for name in [*system.hanging] * 2]
        client = HttpClient(proxies=False)
        assert (await client.request("GET", f"http://web.test:{port}/", timeout=60)).status == 200
        await client.close()
        _, writer = await asyncio.open_connection("db.test", port)
        writer.close()
        assert not any(task.done() for task in waiting)

    with serve_json(lambda request, body: {}) as address, asyncio.Runner(loop_factory=new_event_loop) as runner:
        runner.run(connect(int(address.rpartition(":")[2])))
    assert set(system.lookups.values()) == {1}


def test_libraries_use_it_once_it_is_installed(system, monkeypatch):
    monkeypatch.setattr(socket, "getaddrinfo", socket.getaddrinfo)
    resolver.install()
    with socket.create_server(("127.0.0.1", 0)) as server:
        for system.answer in ("127.0.0.1", FAILING):
            socket.create_connection(("db.test", server.getsockname()[1])).close()
    assert system.lookups["db.test"] == 2
