import { expect, test } from "vitest";
import { applyEdits } from "../../src/components/draft";
import { isSameValue } from "../../src/components/same-value";

test("writes only the edited fields", () => {
  const result = applyEdits({ name: "Eve", email: "new" }, { name: { from: "Eve", to: "Eve B" } });
  expect(result).toEqual({ changes: { name: "Eve B" }, conflicts: [] });
});

test("reports an edited field that has changed meanwhile, unless to the same value", () => {
  const edits = { ttl: { from: 1, to: 2 }, domains: { from: ["a"], to: ["b"] } };
  expect(applyEdits({ ttl: 3, domains: ["b"] }, edits).conflicts).toEqual(["ttl"]);
});

test("does not bring back a member that was removed meanwhile, or drop one that was added", () => {
  const edits = { members: { from: ["removed", "unticked", "kept"], to: ["removed", "kept", "ticked"] } };
  const { changes } = applyEdits({ members: ["unticked", "kept", "added"] }, edits, ["members"]);
  expect(changes.members).toEqual(["kept", "added", "ticked"]);
});

test("compares contents, except where they are not fields", () => {
  expect(isSameValue([{ a: 1, b: [2] }], [{ b: [2], a: 1 }])).toBe(true);
  expect(isSameValue([1], [1, 2])).toBe(false);
  expect(isSameValue(new Set([1]), new Set([2]))).toBe(false);
});
