"""Lowers the bcrypt cost to the minimum that OpenBao accepts. The tests and the servers they start import this.

Otherwise the 60 ms per login would dominate the run time of many tests.
"""

from __future__ import annotations

from caveau.auth import userpass

REAL = userpass._COST, userpass._NOBODY[:7]
userpass._COST = 5
userpass._NOBODY = b"$2b$05$" + userpass._NOBODY[7:]
