"""``monitor`` prints log lines as they arrive."""

from caveau.tests.support.peers import REFUSING_ADDRESS

from ..stub import StubResponse, serving

LINES = b"2026-01-31T12:00:00.000Z [INFO]  core: one\n2026-01-31T12:00:01.000Z [INFO]  core: two\n"


def test_lines_are_printed(caveau):
    with serving(StubResponse(200, LINES)) as stub:
        result = caveau("monitor", f"-address={stub.address}", "-log-level=DEBUG", "-log-format=json")
    assert (result.code, result.out, result.err) == (0, LINES.decode(), "")
    assert stub.requests[0].path == "/v1/sys/monitor?log_format=json&log_level=debug"


def test_a_denied_request(caveau):
    with serving(StubResponse(403, {"errors": ["permission denied"]})) as stub:
        result = caveau("monitor", f"-address={stub.address}")
    assert result.code == 1
    assert result.err.startswith("Error starting monitor: Error making API request.\n\nURL: GET ")
    assert "Code: 403. Errors:\n\n* permission denied\n" in result.err


def test_no_server(caveau):
    result = caveau("monitor", f"-address=http://{REFUSING_ADDRESS}")
    assert (result.code, "connection refused" in result.err) == (1, True)


def test_an_unknown_log_level(caveau):
    result = caveau("monitor", "-log-level=bad")
    expected = "bad is an unknown log level. Valid log levels are: [trace debug info warn error]\n"
    assert (result.code, result.err) == (1, expected)


def test_output_curl_string_shows_the_request(caveau):
    result = caveau("monitor", "-output-curl-string")
    assert (result.code, "/v1/sys/monitor?log_format=standard&log_level=info" in result.out) == (0, True)
