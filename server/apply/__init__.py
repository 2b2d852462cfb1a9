"""Declarative configuration: applies configuration files to a server (`caveau apply`), and exports a server to them.

`files` reads a directory, `plan` compares it with a server, and `applier` makes the changes. `permissions` runs the
permission tests in the files, and `exporter` exports an existing server. All of them reach the server only through
`Api`: the CLI over HTTP (`cli/http/async_api.py`), and the server itself with internal requests (`internal_api`).
`watcher` makes a server apply a directory whenever its files change.
"""
