"""Shared RSA keys for tests that do not need fresh ones. Generating a key takes a tenth of a second."""

from cryptography.hazmat.primitives.asymmetric import rsa

RSA, OTHER_RSA = (rsa.generate_private_key(65537, 2048) for _ in range(2))


def _with_composite_factor():
    """Return a 2048-bit key whose numbers satisfy every equation, but whose factor p is a multiple of 3."""
    numbers = RSA.private_numbers()
    q, e = numbers.q, numbers.public_numbers.e
    p = next(p for p in range(numbers.p, numbers.p + 99, 2) if p % 3 == 0 and (p - 1) % e)
    d = pow(e, -1, (p - 1) * (q - 1))
    crt = rsa.rsa_crt_dmp1(d, p), rsa.rsa_crt_dmq1(d, q), rsa.rsa_crt_iqmp(p, q)
    composite = rsa.RSAPrivateNumbers(p, q, d, *crt, rsa.RSAPublicNumbers(e, p * q))
    return composite.private_key(unsafe_skip_rsa_key_validation=True)


RSA_WITH_COMPOSITE_FACTOR = _with_composite_factor()
