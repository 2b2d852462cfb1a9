// Passes the rule that denied a request to the policy editor, which selects it.

let pendingRulePath = "";

export const requestRuleHighlight = (path: string): void => {
  pendingRulePath = path;
};

/** Return the range of the requested rule's path in a policy's text, or null if absent. Clears the request. */
export function takeRuleHighlight(policy: string): [number, number] | null {
  const index = pendingRulePath ? policy.indexOf(`"${pendingRulePath}"`) : -1;
  const range: [number, number] | null = index < 0 ? null : [index + 1, index + 1 + pendingRulePath.length];
  pendingRulePath = "";
  return range;
}
