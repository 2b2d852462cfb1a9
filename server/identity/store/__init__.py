"""The stored records of identity, and their indexes."""
