"""Requests to Azure, for everything that talks to it.

``api`` calls the Resource Manager, Microsoft Graph and key vaults, with the settings in ``config`` or the ``identity``
of this pod or machine. ``rotation`` replaces the secret in these settings, and ``applications`` manages the
applications of a directory and their secrets. Microsoft's host names are in ``../azure_hosts.py``.
"""
