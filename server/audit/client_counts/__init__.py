"""Client counting: how many clients have used the server in each month."""
