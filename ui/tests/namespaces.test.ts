import { expect, test } from "vitest";
import { tokenScope } from "../src/namespaces";

test.each([
  ["", "", "", ""],
  ["", "team", "", "team/"],
  ["team/", "team/", "team", ""],
  ["team/", "team/staging", "team", "staging/"],
  ["team/", "teams", "team", ""],
])("the rules of a token of %j begin for %j in %j with %j", (tokenNamespace, currentNamespace, namespace, prefix) => {
  expect(tokenScope(tokenNamespace, currentNamespace)).toEqual({ namespace, prefix });
});
