"""Log levels determine which records are emitted, and which of those reach the server's own log."""

import logging

import pytest
from caveau.common.logs import log_levels
from caveau.common.logs.log_levels import TRACE

CORE, NODE = logging.getLogger("caveau.server.core"), logging.getLogger("caveau.server.node")


@pytest.fixture(autouse=True)
def _levels():
    before = log_levels.server_level()
    log_levels.set_all_levels(None)
    log_levels.set_server_level(logging.INFO)
    yield
    log_levels.set_all_levels(None)
    log_levels.set_server_level(before)
    logging.getLogger("caveau").setLevel(logging.NOTSET)


def is_logged(logger, level):
    """Return whether a record at this level would reach the server's log."""
    record = logging.LogRecord(logger.name, level, "", 0, "text", (), None)
    return logger.isEnabledFor(level) and log_levels.ServerLogFilter().filter(record)


def test_the_servers_level():
    assert is_logged(CORE, logging.INFO)
    assert not is_logged(CORE, logging.DEBUG)
    log_levels.set_server_level(TRACE)
    assert is_logged(CORE, TRACE)


def test_a_logger_can_have_its_own_level():
    log_levels.set_logger_level("core", logging.DEBUG)
    log_levels.set_logger_level("node", logging.ERROR)
    assert is_logged(CORE, logging.DEBUG)
    assert not is_logged(NODE, logging.WARNING)
    assert (log_levels.logger_level("core"), log_levels.logger_level("node")) == (logging.DEBUG, logging.ERROR)
    assert log_levels.logger_levels()["core"] == logging.DEBUG
    log_levels.set_server_level(logging.WARNING)
    log_levels.set_logger_level("core", None)
    log_levels.set_logger_level("node", None)
    assert not is_logged(CORE, logging.INFO)
    assert is_logged(NODE, logging.WARNING)


def test_setting_the_level_of_all_loggers():
    log_levels.set_logger_level("core", logging.ERROR)
    log_levels.set_all_levels(logging.DEBUG)
    assert set(log_levels.logger_levels().values()) == {logging.DEBUG}
    assert is_logged(CORE, logging.DEBUG)
    log_levels.set_all_levels(None)
    assert not is_logged(CORE, logging.DEBUG)


def test_lines_for_a_watcher_are_not_in_the_servers_log():
    log_levels.watch(TRACE)
    try:
        assert CORE.isEnabledFor(TRACE)
        assert not is_logged(CORE, logging.DEBUG)
        assert is_logged(CORE, logging.INFO)
        log_levels.set_logger_level("core", logging.ERROR)
        assert CORE.isEnabledFor(TRACE)
        assert not is_logged(CORE, logging.INFO)
    finally:
        log_levels.unwatch(TRACE)
    assert not CORE.isEnabledFor(TRACE)


def test_an_unknown_logger():
    with pytest.raises(KeyError):
        log_levels.set_logger_level("nope", logging.INFO)
    assert log_levels.logger_level("nope") is None


@pytest.mark.parametrize(
    ("text", "level"),
    [("trace", TRACE), (" WARN ", logging.WARNING), ("warning", logging.WARNING), ("err", logging.ERROR),
     ("notice", logging.INFO)],
)  # fmt: skip
def test_common_spellings_of_levels_are_parsed(text, level):
    assert log_levels.parse(text) == level


def test_an_unknown_level_is_rejected():
    with pytest.raises(ValueError, match=r"^unknown log level: loud$"):
        log_levels.parse("loud")
