"""The import contract of the kernel. ``tests/server/wiring/test_services.py`` tests what handlers get at run time."""

from unittest.mock import patch

import grimp
import pytest
from caveau.tests.kernel import contract
from caveau.tests.kernel.declaration import DECLARATION, KERNEL, files

PLANTED = "server/sys/planted.py"
GROUP = """\
from ...framework import NoParams, read
from ..access.requests.area import Area
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup


class PlantedRoutes(RouteGroup):
    area: Area

    @read("planted")
    async def read_planted(self, req: CoreRequest, p: NoParams) -> None:
        await self.area.of(req).get("planted")
"""


@pytest.mark.parametrize(
    "statement",
    [
        "from ..access.requests.privileged import root_view",
        "from ..access.requests.privileged import transactional",
        "from ..access.requests import privileged",
        "import caveau.server.access.requests.privileged",
        "from ..access.tokens.tokens import TokenEntry, TokenStore as Tokens",
        "from ..mounts.route_groups import route_method",
        "from ...storage.transactions.prefix import *",
        "if TYPE_CHECKING:\n    from ..namespaces.tenant import Tenant",
        "def later():\n    from ...storage.transactions.store import Store",
    ],
)
def test_only_a_handler_in_the_kernel_may_import_a_privileged_module(statement):
    assert list(contract.violations(PLANTED, GROUP)) == []
    assert len(list(contract.violations(PLANTED, GROUP + statement))) == 1
    assert list(contract.violations("server/sys/raw.py", GROUP + statement)) == []


@pytest.mark.parametrize(
    "statement",
    [
        "from .raw import RawRoutes\nRawRoutes(self.context, config=config).read_raw(req, p)",
        "from .raw import RawRoutes as Base\nclass Routes(Base): ...",
        "from . import raw\nraw.RawRoutes",
        "from .raw import *",
        "import caveau.server.sys.raw\ncaveau.server.sys.raw.RawRoutes",
        "Area(req.existing, 'sys/token/').of(req)",
        "req.logical_request.outcome.audit = None",
        "req.mount.engine.storage_keys",
        "profile.compiled.clear()",
    ],
)
def test_only_a_handler_in_the_kernel_may_use_kernel_code_that_it_was_not_given(statement):
    assert len(list(contract.violations(PLANTED, GROUP + statement))) == 1
    assert list(contract.violations("server/sys/raw.py", GROUP + statement)) == []


def test_trusted_infrastructure_may_hold_the_store_but_have_no_handlers():
    assert (
        list(contract.violations("server/wiring/services.py", "from ...storage.transactions.store import Store")) == []
    )
    (error,) = contract.violations("server/wiring/services.py", GROUP)
    assert error.endswith("defines routes in read_planted")


@pytest.mark.long
def test_the_contract_breaks_if_a_privileged_handler_is_not_declared():
    graph = grimp.build_graph("caveau", cache_dir=None)
    with patch.object(contract, "KERNEL", KERNEL - {"server/sys/raw.py"}):
        check = contract.KernelContract("kernel", {}, {}).check(graph, verbose=False)
    assert not check.kept
    assert {error.partition(":")[0] for error in check.metadata["errors"]} == {"server/sys/raw.py"}


def test_the_declaration_cannot_name_a_missing_module():
    assert set(files(DECLARATION["coverage"]["pending"])) <= KERNEL
    with pytest.raises(FileNotFoundError, match=PLANTED):
        files(["server/sys/{raw,planted}.py"])
