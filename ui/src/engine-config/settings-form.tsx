import type { JSX } from "preact";
import type { Data } from "../api";
import { Checkbox } from "../components/checkbox";
import { Collapsible } from "../components/collapsible";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Select } from "../components/select";
import { useDraft } from "../components/use-draft";
import { MultilineListField, rowsFor } from "./list-field";
import { humanize, type Setting, type Settings } from "./openapi";

/** Settings that are collapsed under "More settings". */
const ADVANCED_SETTING =
  /rotation|^token_(?!policies|ttl)|^(alias_metadata|anonymous|case|client_tls|dereference|discoverdn|enable_samaccountname|insecure|schema$|use_token_groups|username_as_alias|verify|skip|disable|defer|tls|identity_token|max_|rollback|renew|revocation|deletion|plugin_version|mfa|sts_)|template|password_policy|endpoint|timeout|boundary|partition/;
/** The address of the external system, which is shown first. */
const CONNECTION_SETTING = /^(address|connection_url|host|url)$/;
const MULTILINE_SETTING =
  /cert(?!_type)|ldif|document|rules$|credentials|bindings|jwt|_key$|_pem$|^crl$|selector$|^azure_/;
/** Lists whose items usually have several lines: SQL statements, and keys in PEM. */
const MULTILINE_LIST_SETTING = /_statements$|^pem_keys$|_pubkeys$/;
/** Lists of objects, which are edited as JSON. */
const OBJECT_LIST_SETTING = /^jwks_pairs$/;

const isRequired = (setting: Setting): boolean => setting["x-caveau-required"] ?? false;
const isSecret = (setting: Setting): boolean => setting["x-vault-displayAttrs"]?.sensitive ?? false;
const isStringList = (value: unknown): value is string[] =>
  Array.isArray(value) && value.every((item) => typeof item === "string");

/** Return a setting's position in the form: required settings, the address, the other settings, and then secrets. */
function rank([name, setting]: [string, Setting]): number {
  if (isRequired(setting)) return isSecret(setting) ? 1 : 0;
  return CONNECTION_SETTING.test(name) ? 2 : isSecret(setting) ? 4 : 3;
}

const isEmpty = (value: unknown): boolean =>
  value == null || value === "" || value === 0 || (typeof value === "object" && !Object.keys(value).length);

/** Format a setting's value for a text field: one line per item for string arrays, JSON for other objects. */
function toText(value: unknown): string {
  if (isEmpty(value)) return "";
  if (isStringList(value)) return value.join("\n");
  return typeof value === "object" ? JSON.stringify(value, null, 2) : String(value);
}

/**
 * Convert an edit to a value of its OpenAPI type. The text of a list has one item per line, so a list with multi-line
 * items is edited as an array instead. Throws on invalid JSON.
 */
function toValue(name: string, edit: string | string[], type?: string): unknown {
  if (Array.isArray(edit)) return edit.filter((item) => item.trim());
  if (type === "boolean") return edit === "true";
  if (type === "array" && !OBJECT_LIST_SETTING.test(name)) return edit.split("\n").filter((line) => line.trim());
  if (type !== "object" && type !== "array") return edit;
  try {
    return JSON.parse(edit || (type === "array" ? "[]" : "{}")) as unknown;
  } catch {
    throw new Error(`${humanize(name)} is not valid JSON.`);
  }
}

interface Props {
  settings: Settings;
  /** The settings whose current values are sent even if they are unchanged. */
  repeated?: string[];
  currentValues?: Data;
  /** Read `currentValues` again. */
  read?: () => Promise<Data>;
  submitLabel: string;
  onSubmit: (data: Data) => Promise<unknown>;
  onCancel: () => void;
  /** Additional fields, shown first. */
  children?: JSX.Element | null;
}

/** Renders a form with a field for each OpenAPI setting. */
export function SettingsForm({
  settings,
  repeated = [],
  currentValues = {},
  read = async () => ({}),
  submitLabel,
  onSubmit,
  onCancel,
  children,
}: Props): JSX.Element {
  // The draft has the stored value of each setting, and the text or the items of an edited one.
  const write = (changes: Data, current: Data): Promise<unknown> => {
    const existing = Object.entries(current).filter(([name, value]) => repeated.includes(name) && !isEmpty(value));
    const changed = Object.entries(changes).map(([name, edit]) => [
      name,
      toValue(name, edit as string | string[], settings[name]?.type),
    ]);
    return onSubmit({ ...Object.fromEntries(existing), ...Object.fromEntries(changed) });
  };
  const draft = useDraft(currentValues, { read, write });
  // An action, or a new item with the default settings, needs no edits.
  const save = async (): Promise<unknown> => (draft.isDirty ? draft.save() : write({}, await read()));
  const renderField = ([name, setting]: [string, Setting]): JSX.Element => {
    const [current, shown] = [currentValues[name], draft.values[name]];
    // The server does not return secrets, so an empty field means "unchanged" even if something was typed into it.
    const change = (edit: string | string[]): void =>
      draft.set(name, edit === "" && isSecret(setting) && isEmpty(current) ? current : edit);
    const label = humanize(name);
    const hint = [isRequired(setting) && "Required.", setting.description].filter(Boolean).join(" ");
    const currentItems = isStringList(current) ? current : [];
    if (
      setting.type === "array" &&
      (MULTILINE_LIST_SETTING.test(name) || currentItems.some((item) => item.includes("\n")))
    ) {
      return (
        <MultilineListField
          key={name}
          label={label}
          hint={hint}
          items={isStringList(shown) ? shown : []}
          onChange={change}
        />
      );
    }
    const currentText = toText(current ?? (setting.type === "boolean" ? setting.default : ""));
    const value = toText(shown ?? (setting.type === "boolean" ? setting.default : ""));
    if (setting.type === "boolean") {
      return (
        <div key={name}>
          <Checkbox label={label} checked={value === "true"} onChange={(checked) => change(String(checked))} />
          <small class="quiet">{setting.description}</small>
        </div>
      );
    }
    const choices = setting.enum ?? setting["x-caveau-choices"];
    if (choices) {
      // The stored value can be another spelling of a choice. It is empty only if the setting has no default.
      const initial = currentText || toText(setting.default);
      const options = [...new Set([...(initial ? [] : [""]), ...choices.filter(Boolean), initial, value || initial])];
      return (
        <Select
          key={name}
          label={label}
          hint={hint}
          value={value || (shown === current ? initial : "")}
          options={options.map((option) => [option, option === setting.default ? `${option} (default)` : option])}
          onValueChange={change}
        />
      );
    }
    const isList = setting.type === "array";
    const secret = isSecret(setting);
    return (
      <Field
        key={name}
        label={label}
        value={value}
        onValueChange={change}
        hint={isList ? `${hint} ${OBJECT_LIST_SETTING.test(name) ? "In JSON." : "One per line."}` : hint}
        // A single-line input would remove the line breaks of the stored value.
        multiline={isList || setting.type === "object" || MULTILINE_SETTING.test(name) || currentText.includes("\n")}
        size={rowsFor(value)}
        suggestions={setting.examples}
        class={secret ? "covered" : ""}
        placeholder={secret && Object.keys(currentValues).length ? "unchanged" : toText(setting.default)}
      />
    );
  };
  const sorted = Object.entries(settings).sort((a, b) => rank(a) - rank(b));
  const advanced = sorted.filter(([name, setting]) => !isRequired(setting) && ADVANCED_SETTING.test(name));
  return (
    <Form action={save} submitLabel={submitLabel} onCancel={onCancel}>
      {children}
      {sorted.filter((entry) => !advanced.includes(entry)).map(renderField)}
      {advanced.length ? <Collapsible label="More settings">{advanced.map(renderField)}</Collapsible> : null}
    </Form>
  );
}
