"""nginx with a delivered certificate, and curl, which keeps sending it requests."""

import contextlib
import subprocess
import threading

WIKI = "wiki.home.arpa"
CONFIG = """\
user root;
pid /run/nginx.pid;
error_log stderr;
events {}
http {
    access_log off;
    client_body_temp_path /run; fastcgi_temp_path /run; proxy_temp_path /run; scgi_temp_path /run; uwsgi_temp_path /run;
    server {
        listen %s ssl;
        ssl_certificate /etc/nginx/tls/tls.crt;
        ssl_certificate_key /etc/nginx/tls/tls.key;
        return 200 "served";
    }
}
"""


class Visitor:
    """``results`` has curl's exit code and the certificate's serial number for each request."""

    def __init__(self, *curl):
        self._command, self.results = [*curl, "-sSf", "--noproxy", "*", "-w", "%{certs}", f"https://{WIKI}/"], []

    @property
    def serials(self):
        return list(dict.fromkeys(serial for code, serial in self.results if not code))

    def request(self):
        result = subprocess.run(self._command, capture_output=True, text=True)
        digits = result.stdout.partition("Serial Number:")[2].partition("\n")[0].replace(":", "").strip()
        return result.returncode, bytes.fromhex(digits).hex(":")

    @contextlib.contextmanager
    def browsing(self):
        def browse():
            while not stopped.wait(0.1):
                self.results.append(self.request())

        stopped, thread = threading.Event(), threading.Thread(target=browse)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()
