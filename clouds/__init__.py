"""Clients for AWS, Azure and Google Cloud, shared by secrets engines, auth methods, seals, external keys and snapshots.

Each cloud has a subpackage. ``server_credentials`` decides where the server's ambient credentials may be sent.
``rotated_secret`` rotates the root credentials of mounts, and ``eventual_consistency`` cleans up objects that become
visible late.
"""
