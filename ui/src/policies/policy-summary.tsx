import type { ComponentChildren, JSX } from "preact";
import { useMemo } from "preact/hooks";
import { Card } from "../components/card";
import { MAX_ROWS, TruncationNotice } from "../components/truncation-notice";
import type { KvMount } from "../secrets/kv";
import { verbatim } from "../translation";
import { describeRule } from "./describe-rule";
import { parsePolicyRules } from "./policy-parser";

interface Props {
  text: string;
  kvs: KvMount[];
  /** Buttons next to the title. */
  children?: ComponentChildren;
}

/** Renders a sentence for each rule of a policy that says what it allows. */
export function PolicySummary({ text, kvs, children }: Props): JSX.Element {
  const rules = useMemo(() => parsePolicyRules(text), [text]);
  return (
    <Card title="What this policy allows" actions={children}>
      {rules ? (
        <>
          <TruncationNotice total={rules.length} />
          {rules.length ? (
            <ul>
              {rules.slice(0, MAX_ROWS).map((rule, index) => (
                <li key={index}>{verbatim(describeRule(rule, kvs))}</li>
              ))}
            </ul>
          ) : (
            <p>This policy has no rules, so it allows nothing.</p>
          )}
          {rules.length > 1 ? (
            <p class="quiet">If several rules match a path, only the most specific one applies.</p>
          ) : null}
        </>
      ) : (
        <p class="quiet">The rules are incomplete, or use syntax that the UI cannot summarize.</p>
      )}
    </Card>
  );
}
