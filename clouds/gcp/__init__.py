"""The shared Google Cloud client.

``api`` calls Google's services with the settings in ``config``, whose key ``rotation`` rotates. ``keys`` manages
service account keys.
"""
