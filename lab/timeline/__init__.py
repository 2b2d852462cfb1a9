"""A self-contained HTML page that shows a run on a timeline.

``page`` builds it from ``page.html``, ``page.css`` and ``page.js``. ``paper`` maps each kind of event to the relevant
rule of the Raft paper.
"""
