"""Requests to AWS, for everything that talks to it.

``arn`` parses the names of users and roles, and ``signature`` signs requests. ``identity`` finds the server's own
credentials, also in ``files``. ``api`` calls STS, IAM and EC2 with the settings in ``config``, whose access key
``rotation`` replaces. ``access_keys`` manages those of other IAM users. Amazon's host names are in ``../aws_hosts.py``.
"""
