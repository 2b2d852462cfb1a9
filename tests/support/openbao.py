"""Runs the client tests against OpenBao and Vault too, to verify that they expect the right behaviour.

The responses of a release never change, so these runs are marked ``long``. After you change a client test, run it with
``-m "openbao or vault"``.
"""

import pytest

PRODUCTS = ("caveau", pytest.param("bao", marks=(pytest.mark.peer, pytest.mark.openbao)))
AND_VAULT = (*PRODUCTS, pytest.param("vault", marks=(pytest.mark.peer, pytest.mark.vault)))


@pytest.hookimpl(tryfirst=True)  # before pytest evaluates -m
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items[:] = [item for item in items if not (_has(item, "vault") and _has(item, "not_vault"))]
    for item in items:
        if _has(item, "vault") or (_has(item, "openbao") and not _has(item, "own_client")):
            item.add_marker("long")


def _has(item: pytest.Item, marker: str) -> bool:
    return item.get_closest_marker(marker) is not None
