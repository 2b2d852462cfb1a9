"""Puts secrets on hosts: ``caveau sync``, ``exec`` and ``run``, with their login and their offline copies.

The package is part of the single-file client, so it must not import the server or the agent's configuration.
"""
