"""The HTTP client of the commands, the agent and the lab. It uses only the standard library."""
