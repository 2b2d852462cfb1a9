"""The web UI at ``/ui/``.

Its sources are in the directory ``ui/``. ``npm run build`` there writes ``static/``, which is part of the package, so
installing Caveau does not require Node.
"""
