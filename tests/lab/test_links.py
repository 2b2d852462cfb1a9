"""The ports of lab nodes."""

import socket
from itertools import islice

from caveau.lab import links


def test_two_labs_are_never_given_the_same_port(monkeypatch):
    """Both try the same ports in the same order, and neither has started a node yet."""
    monkeypatch.setattr(links.random, "sample", lambda blocks, count: blocks)
    first, second = (set(islice(links._unclaimed_ports(), 60)) for _ in range(2))
    assert len(first | second) == 120


def test_a_port_that_another_program_uses_is_skipped(monkeypatch):
    free = links.free_port()
    with socket.create_server(("127.0.0.1", 0)) as other:
        monkeypatch.setattr(links, "_ports", iter([other.getsockname()[1], free]))
        assert links.free_port() == free
