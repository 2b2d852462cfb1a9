from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import pytest
from caveau.tests.clients.browser import browser
from caveau.tests.support.api import Api
from caveau.tests.support.peers import caveau_server

from .pages import fill

_PROBE = Path(__file__).with_name("probe.js").read_text()


class Form(NamedTuple):
    """A form of a page. ``button`` opens it, unless it is there from the start."""

    address: str
    button: str
    index: int
    submit: str
    fields: list[dict]

    def __str__(self):
        return f"{self.address}: {self.button or (self.fields and self.fields[0]['label'])} > {self.submit}"


class Ui:
    """The web UI of a filled server, with the functions of ``probe.js``."""

    def __init__(self, page, api, ids, directory):
        self.page, self.api, self._ids, self.directory = page, api, ids, directory
        self.prepare_tab()

    def prepare_tab(self):
        login = f"localStorage.setItem('caveau-token', '{self._ids['token']}');"
        self.page.run_before_each_page(f"if (location.pathname === '/ui/') {{ {login} {_PROBE} }}")

    def probe(self, function, *arguments):
        return self.page.run(f"return probe.{function}(...[...arguments].slice(0, {len(arguments)}))", *arguments)

    def load(self, address):
        """Load a page anew. Without the first step, the browser would only follow the fragment."""
        self.page.open(f"{self.api.server.address}/v1/sys/health")
        self.page.open(f"{self.api.server.address}/ui/#/{address.format_map(self._ids)}")
        self.probe("settle")

    def go(self, address):
        self.probe("go", address.format_map(self._ids))

    def open(self, address, button=""):
        self.load(address)
        self.probe("expand")
        if button:
            self.probe("press", button)

    def forms(self, address, opens_form):
        """Return a page's forms, with those behind the buttons that match ``opens_form``. This changes nothing."""
        self.open(address)
        visible = self.probe("forms")
        forms = [Form(address, "", index, **form) for index, form in enumerate(visible)]
        # A list has the same buttons in each row, which differ only in the name after their first word.
        buttons = {
            name if name.startswith(("New", "Add")) else name.split()[0]: name
            for name in self.probe("buttons")
            if opens_form.match(name)
        }
        for button in buttons.values():
            self.open(address)
            self.page.run("probe.writeFault = 500")
            self.probe("press", button)
            forms += [
                Form(address, button, index, **form)
                for index, form in enumerate(self.probe("forms"))
                if form not in visible
            ]
        return [form for form in forms if form.submit]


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
