import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ask } from "../api";
import { Button } from "../parts/button";
import { copy } from "../parts/clipboard";
import { Dialog } from "../parts/dialog";
import { Form } from "../parts/form";
import { say } from "../parts/toast";
import { go } from "../place";
import { hasPassword, operationPath } from "./login";
import { called, type Entity, login } from "./records";

interface Report {
  disabled_webhooks: string[];
  not_revoked: { kind: string; name: string; reason: string }[];
  readable_secrets: string[];
}

const KINDS: Record<string, string> = {
  batch_tokens: "Batch tokens",
  lease: "Lease",
  login: "Login",
  oidc_client: "Application",
  webhook: "Webhook",
};

/** The parts of a report that have entries, each with its heading. */
function sections(report: Report, warnings: string[]): [string, string[]][] {
  const remaining = report.not_revoked.map(
    ({ kind, name, reason }) => `${`${KINDS[kind] ?? kind} ${name}`.trim()}: ${reason}.`,
  );
  const all: [string, string[]][] = [
    ["Not revoked", remaining],
    ["Rotate these secrets, which they could read", report.readable_secrets],
    ["Disabled webhooks", report.disabled_webhooks],
    ["Warnings", warnings],
  ];
  return all.filter(([, lines]) => lines.length);
}

/** A button that offboards a person, and shows what is left to do. */
export function Offboard({ entity }: { entity: Entity }): JSX.Element {
  const [asking, setAsking] = useState(false);
  const [report, setReport] = useState<[string, string[]][] | null>(null);
  const name = called(entity);
  const external = (entity.aliases ?? []).filter((alias) => !hasPassword(alias));
  const leave = (): void => go("people");
  const offboard = async (): Promise<void> => {
    const { data, warnings } = await ask<Report>("POST", operationPath(entity.id, "offboard"), {});
    const parts = sections(data, warnings);
    setAsking(false);
    if (parts.length) return setReport(parts);
    say(`${name} is deleted.`);
    leave();
  };
  const text = (report ?? []).map(([heading, lines]) => [`${heading}:`, ...lines].join("\n")).join("\n\n");
  return (
    <>
      <Button label="Delete" kind="danger" onClick={() => setAsking(true)} />
      {asking ? (
        <Dialog title="Delete" close={() => setAsking(false)}>
          <p>
            Delete {name}? They are logged out everywhere, the temporary credentials that they have requested are
            revoked, and their webhooks are disabled. You then get a list of the secrets that they could read.
          </p>
          <p>
            {external.length
              ? `${external.map(login).join(" and ")} can still log in, as somebody new. To prevent that, remove the account where it is managed, or disable this entity instead.`
              : `Nobody can log in as ${name} any more.`}
          </p>
          <Form submit="Delete" danger action={offboard} cancel={() => setAsking(false)} />
        </Dialog>
      ) : null}
      {report ? (
        <Dialog title={`${name} is deleted.`} close={leave}>
          <p>This report is not shown again.</p>
          {report.map(([heading, lines]) => (
            <section key={heading}>
              <h3>{heading}</h3>
              <ul>
                {lines.map((line, index) => (
                  <li key={index}>{line}</li>
                ))}
              </ul>
            </section>
          ))}
          <div class="buttons">
            <Button label="Copy" kind="main" onClick={() => void copy(text, "the report")} />
            <Button label="Done" onClick={leave} />
          </div>
        </Dialog>
      ) : null}
    </>
  );
}
