"""Common Expression Language (CEL) programs, with which operators decide on requests, as in OpenBao.

A role stores a program as an ``expression`` and optional ``variables``, each with a ``name`` and an ``expression``.
This needs the ``cel`` extra. Programs run in a separate process, because they may be slow and the library is large.
"""
