"""Optional building blocks that several secrets engines and auth methods share."""
