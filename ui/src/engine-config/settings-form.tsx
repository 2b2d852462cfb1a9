import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Data } from "../api";
import { Checkbox } from "../components/checkbox";
import { Collapsible } from "../components/collapsible";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { Select } from "../components/select";
import { useUnsavedChangesWarning } from "../router";
import { humanize, type Setting, type Settings } from "./openapi";

/** Settings that are collapsed under "More settings". */
const ADVANCED_SETTING =
  /rotation|^token_(?!policies|ttl)|^(alias_metadata|anonymous|case|client_tls|dereference|discoverdn|enable_samaccountname|insecure|schema$|use_token_groups|username_as_alias|verify|skip|disable|defer|tls|identity_token|max_|rollback|renew|revocation|deletion|plugin_version|mfa|sts_)|template|password_policy|endpoint|timeout|boundary|partition/;
/** The address of the external system, which is shown first. */
const CONNECTION_SETTING = /^(address|connection_url|host|url)$/;
const MULTILINE_SETTING = /cert|ldif|document|rules$|credentials|bindings|jwt|_key$|^azure_/;

const isEmpty = (value: unknown): boolean =>
  value == null || value === "" || value === 0 || (typeof value === "object" && !Object.keys(value).length);

/** Format a setting's value for a text field: one line per item for string arrays, JSON for other objects. */
function toText(value: unknown): string {
  if (isEmpty(value)) return "";
  if (Array.isArray(value) && value.every((item) => typeof item === "string")) return value.join("\n");
  return typeof value === "object" ? JSON.stringify(value, null, 2) : String(value);
}

/** Convert a field's text to a value of its OpenAPI type. Arrays have one item per line. Throws on invalid JSON. */
function toValue(name: string, text: string, type?: string): unknown {
  if (type === "boolean") return text === "true";
  if (type === "array") return text.split("\n").filter((line) => line.trim());
  if (type !== "object") return text;
  try {
    return JSON.parse(text || "{}") as unknown;
  } catch {
    throw new Error(`${humanize(name)} is not valid JSON.`);
  }
}

interface Props {
  settings: Settings;

  currentValues?: Data;
  submitLabel: string;
  onSubmit: (data: Data) => Promise<unknown>;
  onCancel: () => void;
  /** Additional fields, shown first. */
  children?: JSX.Element | null;
}

/** Renders a form with a field for each OpenAPI setting. */
export function SettingsForm({
  settings,
  currentValues = {},
  submitLabel,
  onSubmit,
  onCancel,
  children,
}: Props): JSX.Element {
  const [edits, setEdits] = useState<Record<string, string>>({});
  useUnsavedChangesWarning(Object.keys(edits).length > 0);
  const save = async (): Promise<void> => {
    // Some engines replace the whole configuration, so resend the existing values.
    const existing = Object.entries(currentValues).filter(([name, value]) => name in settings && !isEmpty(value));
    const changed = Object.entries(edits).map(([name, text]) => [name, toValue(name, text, settings[name]?.type)]);
    await onSubmit({ ...Object.fromEntries(existing), ...Object.fromEntries(changed) });
  };
  const renderField = ([name, setting]: [string, Setting]): JSX.Element => {
    const value = edits[name] ?? toText(currentValues[name] ?? (setting.type === "boolean" ? setting.default : ""));
    const change = (text: string): void => setEdits({ ...edits, [name]: text });
    const label = humanize(name);
    const secret = isSecret([name, setting]);
    if (setting.type === "boolean") {
      return (
        <div key={name}>
          <Checkbox label={label} checked={value === "true"} onChange={(checked) => change(String(checked))} />
          <small class="quiet">{setting.description}</small>
        </div>
      );
    }
    if (setting.enum) {
      const defaultLabel = setting.default ? `${setting.default} (default)` : "";
      const options = setting.enum.filter((entry) => entry !== setting.default).map((entry) => [entry, entry] as const);
      return (
        <Select
          key={name}
          label={label}
          value={value}
          options={[["", defaultLabel], ...options]}
          onValueChange={change}
        />
      );
    }
    const isList = setting.type === "array";
    return (
      <Field
        key={name}
        label={label}
        value={value}
        onValueChange={change}
        hint={[setting.description, isList ? "One per line." : ""].filter(Boolean).join(" ")}
        multiline={isList || setting.type === "object" || MULTILINE_SETTING.test(name)}
        size={Math.min(value.split("\n").length + 1, 12)}
        class={secret ? "covered" : ""}
        placeholder={secret && Object.keys(currentValues).length ? "unchanged" : toText(setting.default)}
      />
    );
  };
  const isSecret = ([, setting]: [string, Setting]): number =>
    Number(setting["x-vault-displayAttrs"]?.sensitive ?? false);
  const rank = (entry: [string, Setting]): number => (CONNECTION_SETTING.test(entry[0]) ? -1 : isSecret(entry));
  const sorted = Object.entries(settings).sort((a, b) => rank(a) - rank(b));
  const advanced = sorted.filter(([name]) => ADVANCED_SETTING.test(name));
  return (
    <Form action={save} submitLabel={submitLabel} onCancel={onCancel}>
      {children}
      {sorted.filter((entry) => !advanced.includes(entry)).map(renderField)}
      {advanced.length ? <Collapsible label="More settings">{advanced.map(renderField)}</Collapsible> : null}
    </Form>
  );
}
