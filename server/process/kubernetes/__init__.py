"""What a server from the Helm chart does in its pod."""
