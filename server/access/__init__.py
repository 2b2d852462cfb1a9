"""Who may do what, and for how long: policies, tokens, logins, leases, quotas, wrapping and approvals."""
