"""The credentials that an entity holds, and which events revoke them."""
