"""External keys: keys in a KMS or HSM that engines can use, and the mounts that are granted access to them."""
