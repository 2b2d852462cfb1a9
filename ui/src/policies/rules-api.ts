// The server describes a policy's rules, because only it knows which requests they match.

import { useEffect, useState } from "preact/hooks";
import { ApprovalRequiredError, nullIfDenied, nullOnStatus, post } from "../api";
import { type Query, useQuery } from "../components/use-query";

const TYPING_PAUSE_MS = 300;

export interface DescribedRule {
  path: string;
  capabilities: string[];
  description: string;
  /** Why the rule does not match the paths that it seems to name. Empty if it does. */
  problem: string;
}

/** Describe the rules of a policy that need not be saved. Null if the text is not a valid policy. */
async function describeRules(name: string, policy: string): Promise<DescribedRule[] | null> {
  const request = post<{ rules: DescribedRule[] }>("sys/internal/acl/describe", { name, policy });
  return (await nullOnStatus(request, 400))?.rules ?? null;
}

/** Like `describeRules`, and also null if a rule restricts descriptions, which must not keep a user from saving. */
export async function describeIfAllowed(name: string, policy: string): Promise<DescribedRule[] | null> {
  try {
    return await nullIfDenied(describeRules(name, policy));
  } catch (error) {
    if (error instanceof ApprovalRequiredError) return null;
    throw error;
  }
}

/** Like `describeRules`, for a text that the user is typing. */
export function useDescribedRules(name: string, policy: string): Query<DescribedRule[] | null> {
  const [settled, setSettled] = useState(policy);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(policy), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [policy]);
  return useQuery(async () => (settled ? describeRules(name, settled) : []), [name, settled]);
}
