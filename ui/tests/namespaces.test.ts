import { expect, test } from "vitest";
import { tokenScope } from "../src/namespaces";

test.each([
  ["", "", "", ""],
  ["", "team", "", "team/"],
  ["team/", "team/", "team", ""],
  ["team/", "team/staging", "team", "staging/"],
  ["team/", "teams", "team", ""],
])(
  "token namespace %j, current namespace %j and target %j give the rule prefix %j",
  (tokenNamespace, currentNamespace, namespace, prefix) => {
    expect(tokenScope(tokenNamespace, currentNamespace)).toEqual({ namespace, prefix });
  },
);
