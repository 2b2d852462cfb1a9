import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { ALL_WARNINGS, type Data, save } from "../api";
import { Button } from "../components/button";
import { copyToClipboard } from "../components/clipboard";
import { Dialog } from "../components/dialog";
import { saveTextAsFile } from "../components/download";
import { Form } from "../components/form";
import { useShownOnce } from "../components/shown-once";
import { showToast } from "../components/toast";
import { leaveDeletedObject } from "../router";
import { verbatim } from "../translation";
import { ApplicationSessionsNotice } from "./application-sessions";
import { type Entity, entityDisplayName } from "./model";
import { RevocationEffects } from "./revocation-effects";
import { entityOperationPath } from "./users-api";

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
  return (
    <RemovalButton
      label="Delete"
      result={`${name} deleted.`}
      pronoun="they"
      nextRoute="people"
      path={entityOperationPath(entity.id, "offboard")}
    >
      <p>Delete {name}? You will then see a list of the secrets that they could read.</p>
      <RevocationEffects event="offboarded" entityId={entity.id} offboardedName={name} />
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
  /** The request that removes it. */
  path: string;
  body?: Data;
  /** Throws if the path no longer names what the page shows. */
  check?: () => Promise<void>;
  /** The question that the user confirms. */
  children: ComponentChildren;
}

/** Renders a button that removes a user or machine, and then reports what needs manual follow-up. */
export function RemovalButton({
  label,
  result,
  pronoun,
  nextRoute,
  path,
  body = {},
  check,
  children,
}: RemovalProps): JSX.Element {
  const [confirming, setConfirming] = useState(false);
  const [report, setReport] = useState<[string, string[]][] | null>(null);
  const leave = (): void => {
    setReport(null);
    leaveDeletedObject(nextRoute);
  };
  const offboard = async (): Promise<void> => {
    await check?.();
    const { data, warnings } = await save<OffboardReport>(path, body, ALL_WARNINGS); // The report has them.
    const sections = reportSections(data, warnings, pronoun);
    setConfirming(false);
    if (sections.length) return setReport(sections);
    showToast(result);
    leave();
  };
  return (
    <>
      <Button label={label} kind="danger" onClick={() => setConfirming(true)} />
      {confirming ? (
        <Dialog title={label} onClose={() => setConfirming(false)}>
          {children}
          <Form submitLabel={label} danger action={offboard} onCancel={() => setConfirming(false)} />
        </Dialog>
      ) : null}
      {report ? (
        <Dialog title={result} onClose={leave}>
          <Report sections={report} onDone={leave} />
        </Dialog>
      ) : null}
    </>
  );
}

/** Shows what needs manual follow-up after a revocation. The server cannot produce this report again. */
export function Report({ sections, onDone }: { sections: [string, string[]][]; onDone: () => void }): JSX.Element {
  useShownOnce("Close this report? It will not be shown again.");
  const text = sections.map(([heading, lines]) => [`${heading}:`, ...lines].join("\n")).join("\n\n");
  return (
    <>
      <p>This report will not be shown again.</p>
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
      <div class="buttons">
        <Button label="Copy" kind="main" onClick={() => void copyToClipboard(text, "the report")} />
        <Button label="Download" onClick={() => saveTextAsFile(`${text}\n`, "caveau-report.txt")} />
        <Button label="Done" onClick={onDone} />
      </div>
    </>
  );
}
