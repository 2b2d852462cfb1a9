import itertools
from pathlib import Path

import pytest
from caveau.tests.clients.browser import browser
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server

from .pages import fill

_loads = itertools.count()
_PROBE = Path(__file__).with_name("probe.js").read_text()


class Ui:
    """The web UI of a filled server, with the functions of ``probe.js``."""

    def __init__(self, page, api, ids, directory):
        self.page, self.api, self.ids, self.directory = page, api, ids, directory
        self.prepare_tab()

    def prepare_tab(self):
        login = f"localStorage.setItem('caveau-token', '{self.ids['token']}');"
        self.page.run_before_each_page(f"if (location.pathname === '/ui/') {{ {login} {_PROBE} }}")

    def probe(self, function, *arguments):
        return self.page.run(f"return probe.{function}(...[...arguments].slice(0, {len(arguments)}))", *arguments)

    def load(self, address):
        """Load a page anew. Without another query, the browser would only follow the fragment."""
        self.page.open(f"{self.api.server.address}/ui/?{next(_loads)}#/{address.format_map(self.ids)}")
        self.probe("settle")

    def go(self, address):
        self.probe("go", address.format_map(self.ids))

    def open(self, address, button=""):
        self.load(address)
        self.probe("expand")
        if button:
            self.probe("press", button)


@pytest.fixture(scope="module")
def ui(tmp_path_factory):
    directory = tmp_path_factory.mktemp("every-page")
    (config := directory / "server.hcl").write_text(
        'keep_deleted_for = "720h"\nunsafe_allow_api_audit_creation = true\n'
    )
    with (
        caveau_server(f"-dev-persist={directory / 'data'}", f"-config={config}") as server,
        browser(window_size="1200,900") as page,
    ):
        yield Ui(page, api := Api(server), fill(api), directory)
