"""The server's CPU time for the requests that each page of the web UI sends, in a real browser."""

from collections.abc import Iterator

from servers import enable_kv_v2
from session import Operation, Session, scenario

from .kv import fields


@scenario("Web UI", 100, "secrets, users and groups")
def pages(s: Session, size: int) -> Iterator[Operation]:
    # These need the development environment.
    from caveau.tests.clients.browser import browser
    from caveau.tests.clients.every_page.conftest import Ui
    from caveau.tests.clients.every_page.pages import PAGES, fill
    from caveau.tests.support import peers
    from caveau.tests.support.api import Api

    enable_kv_v2(s.server, "secret")
    api = Api(peers.Server(s.server.address, s.token, s.server.pid, s.server.directory / "server.log"))
    ui = Ui(s.cleanup.enter_context(browser()), api, fill(api), s.server.directory)

    def add(number: int) -> None:
        s.put(f"secret/data/shop/s{number}", data=fields(3))
        entity = s.put("identity/entity", name=f"user{number}")["data"]["id"]
        s.put("identity/group", name=f"group{number}", member_entity_ids=[entity])
        s.put(f"sys/policies/acl/policy{number}", policy='path "a" { capabilities = ["read"] }')
        s.put("auth/token/create", ttl="2h")
        s.put("pki/issue/pki-web", common_name=f"host{number}.a.lan")

    s.each(add, range(size))
    for address in PAGES:
        yield Operation(address, lambda _, address=address: ui.load(address), only_caveau=True)
