import { expect, test } from "vitest";
import { canReuseResults, exactMatchesFirst, MAX_SEARCH_RESULTS } from "../../src/secrets/search-api";

test("searches again only if the previous results may be incomplete", () => {
  const hits = [{ path: "kv/shop/mail", notes: {} }];
  expect(canReuseResults(hits, ["ma"], ["shop", "mail"])).toBe(true);
  expect(canReuseResults(hits, ["shop", "ma"], ["mail"])).toBe(false);
  expect(canReuseResults(hits, ["mail"], ["mai"])).toBe(false);
  const truncated = Array.from({ length: MAX_SEARCH_RESULTS }, (_, index) => ({ path: `kv/mail-${index}`, notes: {} }));
  expect(canReuseResults(truncated, ["ma"], ["mail"])).toBe(false);
});

test("a secret that matched by name can match a longer query by username", () => {
  const hits = [
    { path: "kv/anna", notes: {} },
    { path: "kv/mail", notes: {}, data: { username: "ann@example.net" } },
  ];
  expect(canReuseResults(hits, ["ann"], ["anna"], true)).toBe(true);
  expect(canReuseResults(hits, ["ann"], ["ann@"], true)).toBe(false);
});

test("ranks an exact name match first", () => {
  const hits = ["kv/family/wifi-guests", "kv/tv", "kv/WiFi"].map((path) => ({ path, notes: {} }));
  expect(exactMatchesFirst(hits, "wifi").map(({ path }) => path)).toEqual([
    "kv/WiFi",
    "kv/family/wifi-guests",
    "kv/tv",
  ]);
});
