import { expect, test } from "vitest";
import { planImport } from "../../src/import/plan";

const item = (name: string, password: string, ...folders: string[]) => ({ folders, name, values: { password } });
const paths = (...items: ReturnType<typeof item>[]): string[] =>
  planImport(items, "old/").secrets.map(({ path }) => path);

test("converts names to path segments", () => {
  expect(paths(item("My Bank", "a", "Home", "", " Money "))).toEqual(["old/Home/Money/My Bank"]);
  expect(paths(item("a/b", "a"), item("..", "b"), item(" \n", "c"), item("100%*", "d"))).toEqual([
    "old/a-b",
    "old/-",
    "old/unnamed",
    "old/100-",
  ]);
});

test("numbers different items with the same name and skips duplicates", () => {
  const result = planImport([item("Mail", "a"), item("Mail", "b"), item("Mail", "b"), item("Mail", "c")], "");
  expect(result.secrets.map(({ path, values }) => [path, values.password])).toEqual([
    ["Mail", "a"],
    ["Mail (2)", "b"],
    ["Mail (3)", "c"],
  ]);
  expect(result.skipped).toEqual([{ name: "Mail (2)", reason: "Duplicate entries" }]);
});

test("reports an empty entry as skipped", () => {
  expect(planImport([{ folders: ["Home"], name: "Empty", values: {} }], "")).toEqual({
    secrets: [],
    skipped: [{ name: "Home/Empty", reason: "Empty entries" }],
  });
});
