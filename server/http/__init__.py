"""Listeners, TLS, HTTP parsing, CORS, and the files of the web UI."""
