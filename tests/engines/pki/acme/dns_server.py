"""A DNS server on loopback that resolves only the names that a test adds."""

import contextlib
import socketserver
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset


class DnsServer(socketserver.UDPServer):
    """A DNS server whose ``records`` map a name and type to values, as in ``{("a.example.", "A"): ["127.0.0.1"]}``.

    External clients complete dns-01 by appending TXT values to the file in ``folder`` that is named after the record.
    """

    def __init__(self, folder: Path | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _QueryHandler)
        self.folder = folder
        self.records: dict[tuple[str, str], list[str]] = {}

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.server_address[1]}"

    def host(self, name: str, *addresses: str) -> None:
        """Set the A and AAAA records of ``name``."""
        for kind, colon in (("A", False), ("AAAA", True)):
            if matching := [address for address in addresses if (":" in address) == colon]:
                self.records[f"{name}.", kind] = matching

    def text(self, name: str, *texts: str) -> None:
        """Set the TXT records of ``name``."""
        self.records[f"{name}.", "TXT"] = [f'"{text}"' for text in texts]

    def find(self, name: str, kind: str) -> list[str]:
        if kind == "TXT" and self.folder is not None and (file := self.folder / name.rstrip(".")).exists():
            return file.read_text().split()
        return self.records.get((name, kind), [])


class _QueryHandler(socketserver.BaseRequestHandler):
    server: DnsServer
    request: tuple[bytes, Any]

    def handle(self) -> None:
        data, connection = self.request
        query = dns.message.from_wire(data)
        question = query.question[0]
        name, kind = question.name.to_text().lower(), dns.rdatatype.to_text(question.rdtype)
        response = dns.message.make_response(query)
        response.flags |= dns.flags.RA
        if values := self.server.find(name, kind):
            response.answer.append(dns.rrset.from_text(question.name, 60, "IN", kind, *values))
        elif not any(record_name == name for record_name, _ in self.server.records):
            response.set_rcode(dns.rcode.NXDOMAIN)
        connection.sendto(response.to_wire(), self.client_address)


@contextlib.contextmanager
def serve_dns(folder: Path | None = None) -> Iterator[DnsServer]:
    with DnsServer(folder) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True)
        thread.start()
        yield server
        server.shutdown()
        thread.join()
