import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest, type ApiResponse } from "../api";
import { Button } from "../components/button";
import { copyToClipboard } from "../components/clipboard";
import { Dialog } from "../components/dialog";
import { Form } from "../components/form";
import { showToast } from "../components/toast";
import { navigate } from "../router";
import { verbatim } from "../translation";
import { ApplicationSessionsNotice } from "./application-sessions";
import { describeAlias, type Entity, entityDisplayName } from "./model";
import { UntrackedNotice } from "./untracked-notice";
import { entityOperationPath, isUserpassAlias } from "./users-api";

export interface OffboardReport {
  disabled_webhooks: string[];
  not_revoked: { kind: string; name: string; reason: string }[];
  leftovers?: string[];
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
export function reportSections(
  report: Partial<OffboardReport>,
  warnings: string[],
  pronoun: string,
): [string, string[]][] {
  const remaining = (report.not_revoked ?? []).map(
    ({ kind, name, reason }) => `${`${KIND_LABELS[kind] ?? kind} ${name}`.trim()}: ${reason}.`,
  );
  const sections: [string, string[]][] = [
    ["Not revoked", remaining],
    ["Left in other systems", report.leftovers ?? []],
    [`Rotate these secrets, which ${pronoun} could read`, report.readable_secrets ?? []],
    ["Disabled webhooks", report.disabled_webhooks ?? []],
    ["Warnings", warnings],
  ];
  return sections.filter(([, lines]) => lines.length);
}

/** Renders a button that deletes an entity and revokes its access. */
export function OffboardButton({ entity }: { entity: Entity }): JSX.Element {
  const name = verbatim(entityDisplayName(entity));
  const external = (entity.aliases ?? []).filter((alias) => !isUserpassAlias(alias));
  return (
    <RemovalButton
      label="Delete"
      result={`${name} deleted.`}
      pronoun="they"
      nextRoute="people"
      request={() => apiRequest<OffboardReport>("POST", entityOperationPath(entity.id, "offboard"), {})}
    >
      <p>
        Delete {name}? This revokes their sessions and dynamic credentials, and disables their webhooks. You will then
        see a list of the secrets that they could read.
      </p>
      <p>
        {external.length
          ? `${verbatim(external.map(describeAlias).join(" and "))} can still log in and would get a new entity. To prevent this, remove the account from the external system, or disable this entity instead.`
          : `${name} will no longer be able to log in.`}
      </p>
      <ApplicationSessionsNotice name={name} />
    </RemovalButton>
  );
}

interface RemovalProps {
  label: string;
  /** The sentence that confirms the removal. */
  result: string;
  pronoun: "they" | "it";
  nextRoute: string;
  request: () => Promise<ApiResponse<OffboardReport>>;
  /** The question that the user confirms. */
  children: ComponentChildren;
}

/** Renders a button that removes a user or machine, and then reports what needs manual follow-up. */
export function RemovalButton({ label, result, pronoun, nextRoute, request, children }: RemovalProps): JSX.Element {
  const [confirming, setConfirming] = useState(false);
  const [report, setReport] = useState<[string, string[]][] | null>(null);
  const leave = (): void => navigate(nextRoute);
  const offboard = async (): Promise<void> => {
    const { data, warnings } = await request();
    const sections = reportSections(data, warnings, pronoun);
    setConfirming(false);
    if (sections.length) return setReport(sections);
    showToast(result);
    leave();
  };
  const text = (report ?? []).map(([heading, lines]) => [`${heading}:`, ...lines].join("\n")).join("\n\n");
  return (
    <>
      <Button label={label} kind="danger" onClick={() => setConfirming(true)} />
      {confirming ? (
        <Dialog title={label} onClose={() => setConfirming(false)}>
          {children}
          <UntrackedNotice />
          <Form submitLabel={label} danger action={offboard} onCancel={() => setConfirming(false)} />
        </Dialog>
      ) : null}
      {report ? (
        <Dialog title={result} onClose={leave}>
          <p>This report will not be shown again.</p>
          <ReportSections sections={report} />
          <div class="buttons">
            <Button label="Copy" kind="main" onClick={() => void copyToClipboard(text, "the report")} />
            <Button label="Done" onClick={leave} />
          </div>
        </Dialog>
      ) : null}
    </>
  );
}

export function ReportSections({ sections }: { sections: [string, string[]][] }): JSX.Element {
  return (
    <>
      {" "}
      {sections.map(([heading, lines]) => (
        <section key={heading}>
          <h3>{heading}</h3>
          <ul>
            {lines.map((line, index) => (
              <li key={index}>{verbatim(line)}</li>
            ))}
          </ul>
        </section>
      ))}
    </>
  );
}
