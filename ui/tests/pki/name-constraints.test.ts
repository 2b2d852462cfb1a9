import { expect, test } from "vitest";
import { suggestCaDomain } from "../../src/pki/name-constraints";

test.each([
  ["nas.example.com", ["lan", "example.com"], "example.com"],
  ["mine.duckdns.org", ["mine.duckdns.org"], "mine.duckdns.org"],
  ["example.co.uk", ["lan"], "example.co.uk"],
  ["*.mine.duckdns.org", [], "mine.duckdns.org"],
])("the CA for %s covers no more than the role or the host", (host, roleDomains, domain) =>
  expect(suggestCaDomain(host, roleDomains)).toBe(domain),
);
