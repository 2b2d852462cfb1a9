# What docs/events.md does besides the commands that it shows: a server that receives an event.

receive() {
    python - 127.0.0.1:8299 <<'END'
import http.server, os, sys

class Receiver(http.server.BaseHTTPRequestHandler):
    def log_error(self, *arguments):
        pass

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()
        open("posted.json", "wb").write(body)

server = http.server.HTTPServer(("127.0.0.1", int(sys.argv[1].rpartition(":")[2])), Receiver)
while not os.path.exists("posted.json"):  # Saving the webhook sends an OPTIONS request first.
    server.handle_request()
END
}
