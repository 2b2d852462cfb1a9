import type { JSX } from "preact";
import { permissions } from "../may";
import { link } from "../place";
import { wantRule } from "../policies/wanted-rule";
import type { Decision } from "../refusals";
import { useLoaded } from "./loaded";

const GRANT = "grant: "; // precedes the description of a grant among the names of policies
const at = (name: string): string => `sys/policies/acl/${name}`;

/** Which rule decides about a request, and why. It leads to the rule, if the token may see it. */
export function Verdict({ of }: { of: Decision }): JSX.Element {
  const sources = Object.keys(of.policies);
  const names = sources.filter((name) => !name.startsWith(GRANT));
  const grants = sources.filter((name) => name.startsWith(GRANT)).map((name) => name.slice(GRANT.length));
  const may = useLoaded(() => permissions(...names.map(at), "sys/policies/acl"), [names.join()]).value;
  return (
    <>
      <strong class={of.allowed ? "good" : "bad"}>{of.allowed ? "Allowed" : "Denied"}</strong>: {of.reason}.
      {of.rule && names.length ? (
        <>
          {" "}
          The rule for <code>{of.rule}</code> decides. It is in the {names.length > 1 ? "policies" : "policy"}{" "}
          {names.map((name, place) => (
            <span key={name}>
              {place ? ", " : ""}
              {may?.("sys/policies/acl", "list") && may(at(name), "read") ? (
                <a href={link("policies", name)} onClick={() => wantRule(of.rule)}>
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
      {grants.length ? ` Grants that apply: ${grants.join("; ")}.` : null}
      {!of.allowed && may && !may("sys/policies/acl", "list") ? " Whoever manages this server can change that." : null}
    </>
  );
}
