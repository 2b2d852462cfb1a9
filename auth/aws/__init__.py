"""The ``aws`` auth method, for IAM users and roles (``iam``) and for EC2 instances (``ec2``).

``client``, ``identity``, ``accounts`` and ``certificates`` store the configuration, and ``roles`` defines who may log
in. For ``iam``, ``caller_identity`` calls STS to identify the signer of a request. For ``ec2``, ``documents`` verifies
instance identity documents, ``tidy`` maintains the access and deny lists, and ``role_tags`` restricts individual
instances.
"""

import warnings

# ``cryptography`` 51 and later warn about DSA, but Amazon signs instance identity documents with it.
warnings.filterwarnings("ignore", "DSA is deprecated", UserWarning)

from .login import AwsLogins  # noqa: E402

__all__ = ["AwsLogins"]
