"""Listeners, TLS, HTTP parsing, CORS, the files of the web UI, and the edge between HTTP and the core."""
