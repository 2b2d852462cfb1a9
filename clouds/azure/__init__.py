"""The shared Azure client.

``api`` calls Resource Manager, Microsoft Graph and Key Vault, using the settings in ``config`` or the managed
``identity`` of this pod or machine. ``rotation`` rotates the configured client secret, and ``applications`` manages
Entra ID applications and their secrets. Microsoft's host names are in ``../azure_hosts.py``.
"""
