"""Validates RSA private keys that clients import or restore.

``cryptography`` validates a key while it loads it, but holds the GIL throughout, which stalls the event loop even from
another thread (0.6 s for 4096 bits). Untrusted keys are therefore loaded with ``unsafe_skip_rsa_key_validation`` and
then validated here by pycryptodome, which releases the GIL.
"""

from cryptography.hazmat.primitives.asymmetric import rsa


def is_consistent(key: rsa.RSAPrivateKey) -> bool:
    """Return whether ``key`` is a valid RSA private key (RFC 8017, section 3.2), including that p and q are prime.

    This takes tens of milliseconds or more, so call it in a thread, and limit the key size first.
    """
    from Crypto.PublicKey import RSA  # slow to import, and rarely needed

    numbers = key.private_numbers()
    n, e, d, p, q = numbers.public_numbers.n, numbers.public_numbers.e, numbers.d, numbers.p, numbers.q
    if max(e, d, p, q) >= n:  # so that the key size bounds the work
        return False
    try:
        RSA.construct((n, e, d, p, q), consistency_check=True)
    except ValueError, ZeroDivisionError:
        return False
    # pycryptodome derives its own CRT values, but OpenSSL signs with the ones in the key.
    expected = rsa.rsa_crt_dmp1(d, p), rsa.rsa_crt_dmq1(d, q), rsa.rsa_crt_iqmp(p, q)
    return (numbers.dmp1, numbers.dmq1, numbers.iqmp) == expected
