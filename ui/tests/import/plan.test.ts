import { expect, test } from "vitest";
import { planImport } from "../../src/import/plan";

const item = (name: string, password: string, ...folders: string[]) => ({ folders, name, values: { password } });
const paths = (...items: ReturnType<typeof item>[]): string[] =>
  planImport(items, "old/").secrets.map(({ path }) => path);

test("names become parts of paths", () => {
  expect(paths(item("My Bank", "a", "Home", "", " Money "))).toEqual(["old/Home/Money/My Bank"]);
  expect(paths(item("a/b", "a"), item("..", "b"), item(" \n", "c"), item("100%*", "d"))).toEqual([
    "old/a-b",
    "old/-",
    "old/unnamed",
    "old/100-",
  ]);
});

test("different items with the same name are numbered, and equal ones are written once", () => {
  const result = planImport([item("Mail", "a"), item("Mail", "b"), item("Mail", "b"), item("Mail", "c")], "");
  expect(result.secrets.map(({ path, values }) => [path, values.password])).toEqual([
    ["Mail", "a"],
    ["Mail (2)", "b"],
    ["Mail (3)", "c"],
  ]);
  expect(result.skipped).toEqual([{ name: "Mail (2)", reason: "The same as another entry" }]);
});

test("an entry without content is named as left out", () => {
  expect(planImport([{ folders: ["Home"], name: "Empty", values: {} }], "")).toEqual({
    secrets: [],
    skipped: [{ name: "Home/Empty", reason: "Without any content" }],
  });
});
