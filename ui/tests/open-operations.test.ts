import { expect, test } from "vitest";
import { openOperations } from "../src/operate/open-operations";

const plain = { config: {} };
const withoutRekey = { config: { disable_unauthed_rekey_endpoints: true } };

test.each([
  [null, [plain], ["generate-root", "rekey"]],
  [[], [plain], []],
  [["rekey"], [plain, withoutRekey], ["rekey"]],
  [null, [withoutRekey], ["generate-root"]],
])("the operations that need no token with %j", (enabled, listeners, open) => {
  expect(openOperations({ enable_unauthenticated_access: enabled, listeners })).toEqual(open);
});
