import socket

from caveau.server.http.accept_queue import AcceptQueue, Backlog
from caveau.tests.support.waiting import until


def test_a_backlog_consists_of_the_connections_that_were_waiting():
    with socket.create_server(("127.0.0.1", 0)) as listening, socket.create_connection(listening.getsockname()):
        queue = AcceptQueue(listening)
        until(lambda: not queue.is_empty())
        backlog = Backlog()
        assert not backlog.is_accepted()
        listening.accept()[0].close()
        assert backlog.is_accepted()
        with socket.create_connection(listening.getsockname()):
            assert backlog.is_accepted()
    assert queue.is_empty()
