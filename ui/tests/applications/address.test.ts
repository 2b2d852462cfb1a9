import { expect, test } from "vitest";
import { addressOf, moveUris, normalizeAddress, withAddress } from "../../src/applications/address";

test("only the URIs at the old address move", () => {
  const others = ["http://nas.lan/cb", "http://nas:81/cb", "app.immich:///cb"];
  const moved = moveUris(["http://nas", "http://nas/cb?a", ...others], "http://nas", "https://new");
  expect(moved).toEqual(["https://new", "https://new/cb?a", ...others]);
});

test("a sub-path is added once, and can be removed", () => {
  expect(moveUris(["http://nas/git/cb"], "http://nas", "http://nas/git")).toEqual(["http://nas/git/cb"]);
  expect(moveUris(["http://nas/git/cb"], "http://nas/git", "http://nas")).toEqual(["http://nas/cb"]);
});

test("a client gets a post-logout URI only if its tile needs one", () => {
  const client = { redirect_uris: ["http://localhost:1/cb", "http://nas/cb"], post_logout_redirect_uris: [] };
  expect(addressOf(client)).toBe("http://nas");
  expect(withAddress(client, "https://nas", ["https://nas/cb"]).post_logout_redirect_uris).toEqual([]);
  expect(addressOf(withAddress(client, "https://nas/git", ["https://nas/git/cb"]))).toBe("https://nas/git");
});

test.each(["nas", "javascript:x", "http://nas:99999", "http://a@nas"])("%s is not an address", (text) => {
  expect(normalizeAddress(text)).toBe("");
});
