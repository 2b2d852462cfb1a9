"""The lockdown, which replaces leaked keys and revokes every token."""
