"""Validation of imported RSA private keys."""

import pytest
from caveau.engines.rsa_keys import is_consistent
from caveau.tests.support.rsa_keys import RSA, RSA_WITH_COMPOSITE_FACTOR
from cryptography.hazmat.primitives.asymmetric import rsa


def test_a_valid_key():
    assert is_consistent(RSA)


@pytest.mark.parametrize("changed", ["d", "dmp1", "dmq1", "iqmp"])
def test_a_wrong_number(changed):
    numbers = RSA.private_numbers()
    values = {name: getattr(numbers, name) for name in ("p", "q", "d", "dmp1", "dmq1", "iqmp", "public_numbers")}
    values[changed] += 2
    assert not is_consistent(rsa.RSAPrivateNumbers(**values).private_key(unsafe_skip_rsa_key_validation=True))


def test_a_factor_that_is_not_prime():
    assert not is_consistent(RSA_WITH_COMPOSITE_FACTOR)
