"""Storage damage: the background scrub, reports, and the repair ``engine`` for running and stopped servers."""
