"""Users: adding, inviting and offboarding them, their sessions, and the recovery of their logins."""
