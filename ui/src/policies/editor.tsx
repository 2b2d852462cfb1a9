import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Data, encodePath, get, hasStatus, nullIfDenied, nullIfMissing, post, remove } from "../api";
import { ConfirmButton } from "../components/confirm-button";
import { Dialog } from "../components/dialog";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { RelativeTime } from "../components/relative-time";
import { requireUnchanged } from "../components/unchanged";
import { leaveDeletedObject, useUnsavedChangesWarning } from "../router";
import { verbatim } from "../translation";
import { PolicyHolders } from "./holders";
import { NewRuleForm } from "./new-rule";
import { PolicySummary } from "./policy-summary";
import { takeRuleHighlight } from "./rule-highlight";
import { type DescribedRule, describeIfAllowed } from "./rules-api";

const EXAMPLE_POLICY = 'path "secret/data/my-app/*" {\n  capabilities = ["read"]\n}\n';

/** A policy as the API returns it. `version` is used for check-and-set. */
export interface StoredPolicy extends Data {
  policy: string;
  version: number;
  expiration?: string;
}

interface Props {
  name: string;
  /** Null for a new policy. */
  stored: StoredPolicy | null;
  mayDelete: boolean;
}

/** Edits a policy's text and explains its rules. Saving fails if someone else changed the policy in the meantime. */
export function PolicyEditor({ name, stored, mayDelete }: Props): JSX.Element {
  const path = encodePath(`sys/policies/acl/${name}`);
  const text = stored?.policy ?? "";
  const [version, setVersion] = useState(stored?.version ?? -1); // -1 requires that the policy does not exist
  const [draft, setDraft] = useState(text || EXAMPLE_POLICY);
  const [savedText, setSavedText] = useState(text);
  const [selection] = useState(() => takeRuleHighlight(text));
  const [denials, setDenials] = useState<DescribedRule[]>([]);
  useUnsavedChangesWarning(draft !== (savedText || EXAMPLE_POLICY));
  /** Throw if someone else has changed the policy. Returns its version if an earlier attempt has stored the draft. */
  const findSavedVersion = async (): Promise<number | null> => {
    const current = await nullIfDenied(nullIfMissing(get<StoredPolicy>(path)).then((policy) => ({ policy })));
    // The version alone cannot tell, because a new policy of the same name starts at 1 again.
    if (!current || ((current.policy?.policy ?? "") === savedText && (current.policy?.version ?? -1) === version))
      return null;
    if (current.policy?.policy === draft) return current.policy.version;
    throw new Error(
      `Someone else ${current.policy ? "changed" : "deleted"} this policy while you were editing it. Copy your rules and reload the page.`,
    );
  };
  const write = async (): Promise<number> => {
    try {
      await post(path, { policy: draft, cas: version });
      return Math.max(version, 0) + 1;
    } catch (error) {
      const savedVersion = hasStatus(error, 400) ? await findSavedVersion() : null;
      if (savedVersion === null) throw error;
      return savedVersion;
    }
  };
  const save = async (): Promise<void> => {
    setVersion((await findSavedVersion()) ?? (await write()));
    setSavedText(draft);
  };
  const submit = async (): Promise<void> => {
    const rules = (await describeIfAllowed(name, draft)) ?? []; // Saving an invalid policy reports its error.
    const ineffective = rules.filter(({ capabilities, problem }) => problem && capabilities.includes("deny"));
    if (ineffective.length) setDenials(ineffective);
    else await save();
  };
  const closeQuestion = (): void => setDenials([]);
  const handleDelete = async (): Promise<void> => {
    await requireUnchanged(
      savedText,
      get<StoredPolicy>(path).then(({ policy }) => policy),
    );
    await remove(path);
    leaveDeletedObject("policies");
  };
  const appendRule = (rule: string): void => {
    const existing = draft === EXAMPLE_POLICY && !savedText ? "" : draft.trimEnd();
    setDraft(existing ? `${existing}\n\n${rule}` : rule);
  };
  const isJson = draft.trimStart().startsWith("{");
  return (
    <>
      <Form action={submit} submitLabel="Save">
        <Field label="Rules" multiline size={16} initialSelection={selection} value={draft} onValueChange={setDraft} />
        {stored?.expiration ? (
          <p>
            This policy expires <RelativeTime time={stored.expiration} />.
          </p>
        ) : null}
        <p class="quiet" role="status">
          {draft === savedText ? "All changes saved." : "Unsaved changes."}
        </p>
      </Form>
      {denials.length ? (
        <Dialog title="Save a rule that denies nothing?" onClose={closeQuestion}>
          <p>These deny rules do not match the paths that they seem to name, so access to those stays open.</p>
          <ul>
            {denials.map(({ problem }, index) => (
              <li key={index}>{verbatim(problem)}</li>
            ))}
          </ul>
          <Form
            action={() => save().then(closeQuestion)}
            submitLabel="Save anyway"
            danger
            onCancel={closeQuestion}
            cancelLabel="Keep editing"
          />
        </Dialog>
      ) : null}
      <PolicySummary name={name} text={draft}>
        {isJson ? null : (
          <DialogButton label="Add a rule" icon={Plus}>
            {(close) => <NewRuleForm policyName={name} onAdd={appendRule} onClose={close} />}
          </DialogButton>
        )}
      </PolicySummary>
      {savedText ? <PolicyHolders policy={name} /> : null}
      {savedText && mayDelete ? (
        <ConfirmButton
          label="Delete"
          question="Delete this policy? Tokens that have it will lose its permissions immediately."
          action={handleDelete}
        />
      ) : null}
    </>
  );
}
