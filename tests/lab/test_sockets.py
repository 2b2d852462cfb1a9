"""The time for which data has waited in a socket."""

import asyncio
import socket
import sys
import time

import pytest
from caveau.lab.sockets import Receiver


class RecordingReceiver(Receiver):
    def __init__(self):
        super().__init__()
        self.seen = asyncio.Queue()

    def arrived(self, data, waited):
        self.seen.put_nowait((data, waited))


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells when data has arrived")
async def test_the_time_counts_from_when_data_was_sent_and_not_from_when_it_is_read():
    loop = asyncio.get_running_loop()
    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.setblocking(False)
        transport, receiver = await loop.create_connection(RecordingReceiver, *listening.getsockname())
        sender, _ = await loop.sock_accept(listening)
    waited = 0.0
    with sender:
        async with asyncio.timeout(20):
            while not waited:  # The kernel takes a moment to enable timestamps.
                transport.pause_reading()
                began = time.time()
                await loop.sock_sendall(sender, b"hello")
                sent = time.time()
                for _ in range(1000):
                    await asyncio.sleep(0)
                resumed = time.time()
                transport.resume_reading()
                data, waited = await receiver.seen.get()
        transport.close()
    assert data == b"hello"
    assert resumed - sent <= waited <= time.time() - began
