import { expect, test } from "vitest";
import { mergeChanges } from "../../src/secrets/diff";

test("merges concurrent changes, preferring the user's own", () => {
  const before = { user: "ann", password: "one", port: 1, old: "x" };
  const mine = { user: "ann", password: "mine", port: 1, added: "a" };
  const theirs = { user: "bob", password: "theirs", port: 2, old: "x", note: "n" };
  expect(mergeChanges(before, mine, theirs)).toEqual({ user: "bob", password: "mine", port: 2, note: "n", added: "a" });
});
