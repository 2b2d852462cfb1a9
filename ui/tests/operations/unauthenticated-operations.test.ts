import { expect, test } from "vitest";
import { unauthenticatedOperations } from "../../src/operations/unauthenticated-operations";

const defaultListener = { config: {} };
const withoutRekey = { config: { disable_unauthed_rekey_endpoints: true } };

test.each([
  [null, [defaultListener], ["generate-root", "rekey"]],
  [[], [defaultListener], []],
  [["rekey"], [defaultListener, withoutRekey], ["rekey"]],
  [null, [withoutRekey], ["generate-root"]],
])("lists the unauthenticated operations for %j", (enabled, listeners, expected) => {
  expect(unauthenticatedOperations({ enable_unauthenticated_access: enabled, listeners })).toEqual(expected);
});
