"""Pending webhook events survive a kill of the server."""

import http.server
import json
import queue
import threading

from caveau.tests.support.killing import Caveau
from caveau.tests.support.waiting import until


def test_no_event_is_lost_when_the_server_is_killed(tmp_path):
    posted, up = queue.Queue(), threading.Event()

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if up.is_set():
                posted.put(event)
            self.send_response(204 if up.is_set() else 503)
            self.end_headers()

        def log_message(self, *_): ...

    caveau, hook = Caveau(tmp_path), "sys/events/webhooks/chat"
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as receiver:
        threading.Thread(target=receiver.serve_forever, args=(0.05,), daemon=True).start()
        with caveau.run():
            caveau("POST", "sys/mounts/kv", type="kv")
            caveau("POST", hook, url=f"http://127.0.0.1:{receiver.server_port}/", event_types="kv-v1/write")
            for name in "abc":
                caveau("POST", f"kv/{name}", x=1)
            until(lambda: caveau("GET", hook)["data"]["pending"] == 3)
            caveau.kill()
        up.set()
        with caveau.run():
            paths = {posted.get(timeout=60)["data"]["event"]["metadata"]["path"] for _ in "abc"}
        receiver.shutdown()
    assert paths == {"kv/a", "kv/b", "kv/c"}
