"""``events subscribe`` prints events as they arrive."""

from ..stub import StubResponse, serving

LINES = b'{"id":"1"}\n{"id":"2"}\n'


def test_events_are_printed_until_the_server_ends_the_subscription(caveau):
    with serving(StubResponse(200, LINES)) as stub:
        result = caveau("events", "subscribe", f"-address={stub.address}", "-namespaces=a", "-namespaces=b/*",
                     "-filter=operation != write", "kv*")  # fmt: skip
    assert (result.code, result.out) == (1, LINES.decode())
    assert result.err == "The server closed the subscription. See the server log for the reason.\n"
    assert stub.requests[0].path == (
        "/v1/sys/events/subscribe/kv%2A?filter=operation+%21%3D+write&json=true&namespaces=a&namespaces=b%2F%2A"
    )


def test_a_denied_subscription(caveau):
    with serving(StubResponse(403, {"errors": ["permission denied"]})) as stub:
        result = caveau("events", "subscribe", f"-address={stub.address}", "kv*")
    assert result.code == 2
    assert result.err.startswith("Error subscribing to events: Error making API request.\n\nURL: GET ")
