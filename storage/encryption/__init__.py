"""The barrier that encrypts every entry, its keyring, and the shares of the key that opens it."""
