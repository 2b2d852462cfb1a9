"""Limits for times and numbers, where 0 means no limit."""


def min_limit[N: (int, float)](*limits: N) -> N:
    """Return the smallest nonzero limit, or 0 if all are unlimited."""
    return min(filter(None, limits)) if any(limits) else 0
