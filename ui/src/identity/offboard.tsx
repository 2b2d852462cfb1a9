import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest } from "../api";
import { Button } from "../components/button";
import { copyToClipboard } from "../components/clipboard";
import { Dialog } from "../components/dialog";
import { Form } from "../components/form";
import { showToast } from "../components/toast";
import { navigate } from "../router";
import { verbatim } from "../translation";
import { ApplicationSessionsNotice } from "./application-sessions";
import { describeAlias, type Entity, entityDisplayName } from "./model";
import { entityOperationPath, isUserpassAlias } from "./users-api";

interface OffboardReport {
  disabled_webhooks: string[];
  not_revoked: { kind: string; name: string; reason: string }[];
  readable_secrets: string[];
}

const KIND_LABELS: Record<string, string> = {
  batch_tokens: "Batch tokens",
  lease: "Lease",
  login: "Login",
  oidc_client: "Application",
  webhook: "Webhook",
};

/** Return the non-empty sections of a report as pairs of heading and lines. */
function reportSections(report: OffboardReport, warnings: string[]): [string, string[]][] {
  const remaining = report.not_revoked.map(
    ({ kind, name, reason }) => `${`${KIND_LABELS[kind] ?? kind} ${name}`.trim()}: ${reason}.`,
  );
  const sections: [string, string[]][] = [
    ["Not revoked", remaining],
    ["Rotate these secrets, which they could read", report.readable_secrets],
    ["Disabled webhooks", report.disabled_webhooks],
    ["Warnings", warnings],
  ];
  return sections.filter(([, lines]) => lines.length);
}

/** Renders a button that deletes an entity and revokes its access, and then reports what needs manual follow-up. */
export function OffboardButton({ entity }: { entity: Entity }): JSX.Element {
  const [confirming, setConfirming] = useState(false);
  const [report, setReport] = useState<[string, string[]][] | null>(null);
  const name = verbatim(entityDisplayName(entity));
  const external = (entity.aliases ?? []).filter((alias) => !isUserpassAlias(alias));
  const leave = (): void => navigate("people");
  const offboard = async (): Promise<void> => {
    const { data, warnings } = await apiRequest<OffboardReport>("POST", entityOperationPath(entity.id, "offboard"), {});
    const sections = reportSections(data, warnings);
    setConfirming(false);
    if (sections.length) return setReport(sections);
    showToast(`${name} deleted.`);
    leave();
  };
  const text = (report ?? []).map(([heading, lines]) => [`${heading}:`, ...lines].join("\n")).join("\n\n");
  return (
    <>
      <Button label="Delete" kind="danger" onClick={() => setConfirming(true)} />
      {confirming ? (
        <Dialog title="Delete" onClose={() => setConfirming(false)}>
          <p>
            Delete {name}? This revokes their sessions and dynamic credentials, and disables their webhooks. You will
            then see a list of the secrets that they could read.
          </p>
          <p>
            {external.length
              ? `${verbatim(external.map(describeAlias).join(" and "))} can still log in and would get a new entity. To prevent this, remove the account from the external system, or disable this entity instead.`
              : `${name} will no longer be able to log in.`}
          </p>
          <ApplicationSessionsNotice name={name} />
          <Form submitLabel="Delete" danger action={offboard} onCancel={() => setConfirming(false)} />
        </Dialog>
      ) : null}
      {report ? (
        <Dialog title={`${name} deleted.`} onClose={leave}>
          <p>This report will not be shown again.</p>
          {report.map(([heading, lines]) => (
            <section key={heading}>
              <h3>{heading}</h3>
              <ul>
                {lines.map((line, index) => (
                  <li key={index}>{verbatim(line)}</li>
                ))}
              </ul>
            </section>
          ))}
          <div class="buttons">
            <Button label="Copy" kind="main" onClick={() => void copyToClipboard(text, "the report")} />
            <Button label="Done" onClick={leave} />
          </div>
        </Dialog>
      ) : null}
    </>
  );
}
