import { Braces, Eye, EyeOff, FileUp, GitCompareArrows, List } from "lucide-preact";
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { canSaveLossyNumbers, type Data } from "../api";
import { Button } from "../components/button";
import { Checkbox } from "../components/checkbox";
import { ErrorMessage } from "../components/error-message";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { isSameValue } from "../components/same-value";
import { showToast } from "../components/toast";
import { useUnsavedChangesWarning } from "../router";
import { verbatim } from "../translation";
import { AffectedProjects } from "./affected-projects";
import { ChangeWarnings, warningsAbout } from "./change-warnings";
import { diffSecrets, mergeChanges } from "./diff";
import { DiffTable } from "./diff-table";
import { ImportDotenvDialog } from "./dotenv-transfer";
import { EditorRowFields } from "./editor-row";
import {
  dataToRows,
  type EditorRow,
  EMPTY_ROW,
  mergeIntoRows,
  parseSecretJson,
  rowsToData,
  SUGGESTED_ROWS,
  withMask,
} from "./editor-rows";
import { useKeyFilter } from "./key-filter";
import type { KvMount } from "./kv";
import { PasswordGeneratorDialog } from "./password-generator";
import { type SeenSecret, type StoredSecret, writeSecret, writeSecretWithoutReading } from "./secrets-api";
import { useStartAtTop } from "./start-at-top";
import { isLong } from "./value-kinds";
import "./editor.css";

interface Props {
  kv: KvMount;
  name: string;
  secret: StoredSecret;
  /** The version that saving replaces. It differs from `secret` if the user starts from an older one. */
  latest: StoredSecret;
  /** Whether to offer only saving the values of `secret` as a new version. */
  restores: boolean;
  /** The key for which the password generator opens initially, or "". */
  rotateKey: string;
  onDone: () => void;
  onCancel: () => void;
}

/** Edits a secret as rows or JSON. After a concurrent write, it merges the user's changes and shows them for review. */
export function SecretEditor({ kv, name, secret, latest, restores, rotateKey, onDone, onCancel }: Props): JSX.Element {
  const [base, setBase] = useState<SeenSecret>(latest);
  const before = base.data ?? {};
  const [hasConflict, setHasConflict] = useState(false);
  const [initialRows] = useState(() => (secret.data ? dataToRows(secret.data) : SUGGESTED_ROWS));
  const [rows, setRows] = useState(initialRows);
  const [json, setJson] = useState<string | null>(null);
  const [formatError, setFormatError] = useState<Error | null>(null);
  const [preview, setPreview] = useState(restores ? secret.data : null);
  const [replace, setReplace] = useState(false);
  const [generatorRowIndex, setGeneratorRowIndex] = useState(
    rotateKey ? initialRows.findIndex(({ key }) => key === rotateKey) : -1,
  );
  const [importing, setImporting] = useState(false);
  const [saved, setSaved] = useState(false);
  const isEdited = (row: EditorRow): boolean =>
    !initialRows.some(({ key, text }) => key === row.key && text === row.text);
  useUnsavedChangesWarning(!saved && (rows.length !== initialRows.length || rows.some(isEdited) || json !== null));
  useStartAtTop(preview);
  const editorRef = useRef<HTMLDivElement>(null);
  const isGenerating = generatorRowIndex >= 0;
  const rotatedRowIndex = useRef(generatorRowIndex);
  useEffect(() => {
    // The generator has opened together with the editor, so it has no button to return the focus to.
    if (isGenerating || rotatedRowIndex.current < 0) return;
    const entry = editorRef.current?.querySelectorAll(".entry")[rotatedRowIndex.current];
    entry?.querySelectorAll("textarea")[1]?.focus();
    rotatedRowIndex.current = -1;
  }, [isGenerating]);
  const [filterField, isShown] = useKeyFilter(Object.keys(secret.data ?? {}));
  // A row that the user has changed stays visible, even while its key is being typed.
  const isRowShown = (row: EditorRow): boolean => isShown(row.key) || isEdited(row);
  const updateRow = (index: number, patch: Partial<EditorRow>): void =>
    setRows((previous) => {
      const updated = previous.map((row, position) => (position === index ? { ...row, ...patch } : row));
      const last = updated.at(-1);
      return last?.key || last?.text ? [...updated, EMPTY_ROW] : updated;
    });
  const currentData = (): Data => (json === null ? rowsToData(rows) : parseSecretJson(json));
  const save = async (data: Data): Promise<void> => {
    if (base.data && diffSecrets(before, data).every(({ kind }) => kind === "same")) {
      showToast("No changes to save.");
      return hasConflict ? onDone() : onCancel();
    }
    if (!preview && warningsAbout(before, data).length) return setPreview(data);
    const current = secret.writeOnly
      ? await writeSecretWithoutReading(kv, name, data, replace, secret.may)
      : await writeSecret(kv, name, data, base);
    // If the secret already has these values, the write has succeeded and only its response was lost.
    const conflicting = isSameValue(current?.data, data) ? null : current;
    if (conflicting?.hasLossyNumbers && !canSaveLossyNumbers) {
      throw new Error(
        "Someone else has added a number that your browser would round. Use the CLI to edit this secret.",
      );
    }
    if (conflicting && base.data && !conflicting.data) {
      throw new Error(
        "This secret was moved or deleted while you were editing it, so nothing was saved. Copy your changes before you leave.",
      );
    }
    if (conflicting) {
      setHasConflict(true);
      const merged = conflicting.data ? mergeChanges(before, data, conflicting.data) : data;
      setBase(conflicting);
      setRows(dataToRows(merged));
      setJson(json === null ? null : JSON.stringify(merged, null, 2));
      return setPreview(merged);
    }
    showToast(`${verbatim(name.split("/").pop() ?? "")} saved.`);
    setSaved(true);
    onDone();
  };
  const toggleJson = (): void => {
    try {
      if (json !== null) setRows(dataToRows(parseSecretJson(json), false));
      setJson(json === null ? JSON.stringify(rowsToData(rows), null, 2) : null);
      setFormatError(null);
    } catch (error) {
      setFormatError(error as Error);
    }
  };
  const row = rows[generatorRowIndex];
  const hasMaskedRow = rows.some(({ masked }) => masked);
  const nameLength = rows.reduce((longest, { key }) => Math.max(longest, key.length), 0);
  const affectedProjects = <AffectedProjects paths={[kv.path + name]} action="save" />;
  return (
    <>
      {preview ? (
        <div class="review">
          {hasConflict ? (
            <p class="problem" role="alert">
              Someone else changed this secret while you were editing it. Your changes have been applied on top of
              theirs. Review the result before you save.
            </p>
          ) : null}
          <ChangeWarnings before={before} after={preview} />
          <DiffTable
            title={restores ? `Restore version ${secret.version}` : "Changes"}
            headers={["Current", "New"]}
            before={before}
            after={preview}
          />
          {affectedProjects}
          <Form
            action={() => save(preview)}
            submitLabel={kv.versioned ? `Save as version ${base.latestVersion + 1}` : "Save changes"}
            onCancel={restores ? onCancel : () => setPreview(null)}
            cancelLabel="Back"
          />
        </div>
      ) : null}
      <div
        ref={editorRef}
        class={isLong(rows.slice(1)) ? "editor long" : "editor"}
        style={{ "--name-length": String(nameLength) }}
        hidden={Boolean(preview)}
        onInput={() => setFormatError(null)}
      >
        <div class="toolbar">
          {json === null ? filterField : null}
          {secret.data && json === null ? (
            <Button
              label={hasMaskedRow ? "Show values" : "Hide values"}
              icon={hasMaskedRow ? Eye : EyeOff}
              kind="bare"
              onClick={() => setRows(rows.map((row) => withMask(row, !hasMaskedRow)))}
            />
          ) : null}
          <Button
            label={json === null ? "Edit as JSON" : "Edit as a list"}
            icon={json === null ? Braces : List}
            kind="bare"
            onClick={toggleJson}
          />
          {json === null ? (
            <Button label="Import .env" icon={FileUp} kind="bare" onClick={() => setImporting(true)} />
          ) : null}
        </div>
        <ErrorMessage error={formatError} />
        <Form
          action={() => save(currentData())}
          submitLabel="Save"
          onCancel={hasConflict ? onDone : onCancel}
          extraActions={
            base.data
              ? [{ label: "Review changes", icon: GitCompareArrows, action: async () => setPreview(currentData()) }]
              : []
          }
        >
          {json === null ? (
            rows.map(
              (row, index) =>
                isRowShown(row) && (
                  <EditorRowFields
                    key={index}
                    row={row}
                    position={index + 1}
                    autofocus={!secret.data && index === 0}
                    edited={Boolean(secret.data) && isEdited(row)}
                    onChange={(patch) => updateRow(index, patch)}
                    onRemove={() =>
                      setRows(rows.length > 1 ? rows.filter((_, position) => position !== index) : [EMPTY_ROW])
                    }
                    onGenerate={() => setGeneratorRowIndex(index)}
                  />
                ),
            )
          ) : (
            <Field label="JSON" multiline size={14} value={json} onValueChange={setJson} />
          )}
          {secret.writeOnly && !secret.may.create ? (
            <p class="quiet">Saving replaces all current values of this secret.</p>
          ) : secret.writeOnly && secret.may.replace ? (
            <Checkbox label="Overwrite the secret if it already exists" checked={replace} onChange={setReplace} />
          ) : secret.writeOnly ? (
            <p class="quiet">
              You do not have permission to overwrite secrets. If this name is already in use, choose a different one.
            </p>
          ) : null}
          {preview ? null : affectedProjects}
        </Form>
      </div>
      {importing ? (
        <ImportDotenvDialog
          onClose={() => setImporting(false)}
          onImport={(variables) => setRows(mergeIntoRows(rows, variables))}
        />
      ) : null}
      {row ? (
        <PasswordGeneratorDialog
          name={row.key}
          onClose={() => setGeneratorRowIndex(-1)}
          onAccept={(text) => {
            updateRow(generatorRowIndex, { text, json: false, masked: false, replacedText: "" });
            setGeneratorRowIndex(-1);
          }}
        >
          <ChangeWarnings before={before} after={{ ...before, [row.key]: null }} />
        </PasswordGeneratorDialog>
      ) : null}
    </>
  );
}
