import type { ComponentChildren, JSX } from "preact";
import { Card } from "../components/card";
import { QueryError } from "../components/query-result";
import { MAX_ROWS, TruncationNotice } from "../components/truncation-notice";
import { verbatim } from "../translation";
import { type DescribedRule, useDescribedRules } from "./rules-api";

interface Props {
  name: string;
  text: string;
  /** Buttons next to the title. */
  children?: ComponentChildren;
}

/** Renders a sentence for each rule of a policy that says what it allows. */
export function PolicySummary({ name, text, children }: Props): JSX.Element {
  const { previous: rules, error, reload } = useDescribedRules(name, text);
  return (
    <Card title="What this policy allows" actions={children}>
      {error ? <QueryError error={error} reload={reload} /> : null}
      {rules ? <RuleList rules={rules} /> : null}
      {rules === null ? <p class="quiet">The rules are incomplete or invalid.</p> : null}
    </Card>
  );
}

function RuleList({ rules }: { rules: DescribedRule[] }): JSX.Element {
  if (!rules.length) return <p>This policy has no rules, so it allows nothing.</p>;
  return (
    <>
      <TruncationNotice total={rules.length} />
      <ul>
        {rules.slice(0, MAX_ROWS).map((rule, index) => (
          <li key={index}>{verbatim(rule.description)}</li>
        ))}
      </ul>
      {rules.length > 1 ? (
        <p class="quiet">If several rules match a path, only the most specific one applies.</p>
      ) : null}
    </>
  );
}
