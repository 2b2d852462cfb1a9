import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import type { AclDecision } from "../denials";
import { requestRuleHighlight } from "../policies/rule-highlight";
import { routeHref } from "../router";
import { serverText, verbatim } from "../translation";
import { useQuery } from "./use-query";

const GRANT_PREFIX = "grant: "; // marks grants among the policy names of a decision
const policyPath = (name: string): string => `sys/policies/acl/${name}`;

/** Renders an ACL decision with its reason and deciding rule, linking to the policies that the token can read. */
export function AclExplanation({ decision }: { decision: AclDecision }): JSX.Element {
  const sources = Object.keys(decision.policies);
  const policyNames = sources.filter((name) => !name.startsWith(GRANT_PREFIX));
  const grants = sources.filter((name) => name.startsWith(GRANT_PREFIX)).map((name) => name.slice(GRANT_PREFIX.length));
  const may = useQuery(
    () => fetchCapabilities(...policyNames.map(policyPath), "sys/policies/acl"),
    [policyNames],
  ).value;
  return (
    <>
      <strong class={decision.allowed ? "good" : "bad"}>{decision.allowed ? "Allowed" : "Denied"}</strong>:{" "}
      {serverText(decision.reason)}.
      {decision.rule && policyNames.length ? (
        <>
          {" "}
          The matching rule is <code>{decision.rule}</code> in the {policyNames.length > 1 ? "policies" : "policy"}{" "}
          {policyNames.map((name, index) => (
            <span key={name} translate={false}>
              {index ? ", " : ""}
              {may?.("sys/policies/acl", "list") && may(policyPath(name), "read") ? (
                <a href={routeHref("policies", name)} onClick={() => requestRuleHighlight(decision.rule)}>
                  {name}
                </a>
              ) : (
                name
              )}
            </span>
          ))}
          .
        </>
      ) : null}
      {grants.length ? ` Grants that apply: ${verbatim(grants.join("; "))}.` : null}
      {!decision.allowed && may && !may("sys/policies/acl", "list")
        ? " Ask an administrator if you need access."
        : null}
    </>
  );
}
