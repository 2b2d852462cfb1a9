"""The encrypted store on top of a backend: transactions, the cache, and the views that handlers get."""
