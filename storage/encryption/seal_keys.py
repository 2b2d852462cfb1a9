"""The storage keys of the entries that a sealed server reads. The barrier's keyring does not encrypt them."""

KEYRING = "core/keyring"  # encrypted with the root key
STORED_ROOT = "core/stored-root"  # the root key, wrapped by the seal
SEAL_CONFIG = "core/seal-config"  # plain JSON with the type of the seal and the number of key shares
RECOVERY_KEY = "core/recovery-key"  # the combined recovery shares, wrapped by the seal; auto-unseal only
SEAL_KEYS = frozenset({KEYRING, STORED_ROOT, SEAL_CONFIG, RECOVERY_KEY})
