"""Lowers the bcrypt cost to the minimum that OpenBao accepts. The tests and the servers they start import this.

Otherwise the 60 ms per login would dominate the run time of many tests.
"""

from caveau.auth import password_hashes

REAL = password_hashes.BCRYPT_COST, password_hashes.DUMMY_HASH[:7]
password_hashes.BCRYPT_COST = 5
password_hashes.DUMMY_HASH = "$2b$05$" + password_hashes.DUMMY_HASH[7:]
