"""Lookups in the Public Suffix List."""

from caveau.framework.formats.public_suffixes import registrable_domain


def test_the_list_is_parsed_only_once(monkeypatch):
    assert registrable_domain("nas.mine.duckdns.org") == "mine.duckdns.org"
    monkeypatch.delattr("publicsuffixlist.PublicSuffixList")
    assert registrable_domain("duckdns.org") is None
