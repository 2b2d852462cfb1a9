"""The shared AWS client.

``arn`` parses the ARNs of users and roles, and ``signature`` signs requests. ``identity`` finds the server's ambient
credentials, including those in the shared config files (``files``). ``api`` calls STS, IAM and EC2 with the settings in
``config``, whose access key ``rotation`` rotates. ``access_keys`` manages the keys of IAM users. Amazon's host
names are in ``../aws_hosts.py``.
"""
