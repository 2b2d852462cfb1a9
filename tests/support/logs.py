"""Restores the logging configuration after a test, because commands and servers change it for the whole process."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from caveau.common.logs import log_levels


@contextmanager
def logging_restored() -> Iterator[None]:
    root = logging.getLogger()
    before, raises, level = list(root.handlers), logging.raiseExceptions, log_levels.server_level()
    yield
    for handler in [candidate for candidate in root.handlers if candidate not in before]:
        root.removeHandler(handler)
        handler.close()
    log_levels.set_server_level(level)
    logging.getLogger("caveau").setLevel(logging.NOTSET)
    logging.raiseExceptions = raises
