import { expect, test } from "vitest";
import { describeStorageProblems } from "../src/dashboard/storage-problems";

test("a healthy server has no storage problems", () => {
  expect(describeStorageProblems({ sealed: false }, [])).toBe("");
});

test("damage is named, and the summary names the command", () => {
  const problems = [
    { kind: "entry", name: "secret/wifi, version 3" },
    { kind: "backup", name: "daily" },
  ];
  expect(describeStorageProblems({ storage_damaged: true, backup_failing: true }, problems)).toBe(
    "Stored data is damaged: secret/wifi, version 3. The last automatic snapshot failed or is incomplete. " +
      'Run "caveau operator verify" to see how to fix this.',
  );
});
