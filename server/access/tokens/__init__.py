"""Stores tokens: ``tokens`` finds and revokes them, and ``token_trees`` revokes their descendants."""
