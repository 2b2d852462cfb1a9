"""Lowers the bcrypt cost to the minimum that OpenBao accepts. The tests and the servers they start import this.

Otherwise the 60 ms per login would dominate the run time of many tests.
"""

from __future__ import annotations

from caveau.auth import userpass

REAL = userpass._BCRYPT_COST, userpass._DUMMY_HASH[:7]
userpass._BCRYPT_COST = 5
userpass._DUMMY_HASH = b"$2b$05$" + userpass._DUMMY_HASH[7:]
