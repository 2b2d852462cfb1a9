"""Leases: ``leases`` issues, renews and finds them, and ``revocations`` revokes them."""
