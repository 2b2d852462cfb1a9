"""Which namespace a request is for, and what it can reach there. ``server/namespaces/`` runs them."""
