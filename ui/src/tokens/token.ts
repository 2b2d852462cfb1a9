/** The response of a token lookup. */
export interface Token {
  accessor: string;
  display_name: string;
  policies: string[];
  identity_policies?: string[];
  expire_time: string | null;
  renewable?: boolean;
}

export const formatPolicies = (token: Token): string =>
  [...new Set([...token.policies, ...(token.identity_policies ?? [])])].join(", ");
