"""Obtains certificates for the server's own listeners, from an ACME server or from one of its PKI mounts.

``pair`` handles the file that holds a certificate and its key. ``renewer`` renews the certificate before it expires.
``client`` is an ACME client, and ``challenges`` proves control of the names to the ACME server. ``mount`` uses a PKI
mount instead, whose root CA ``authorities`` renews.
"""
