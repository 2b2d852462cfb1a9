import type { JSX } from "preact";
import { useId } from "preact/hooks";
import { listKeys, nullIfDenied } from "../api";
import { Field } from "../components/field";
import { useQuery } from "../components/use-query";
import { Select } from "../components/select";
import { errorText } from "../error-text";
import type { KvMount } from "../secrets/kv";
import { verbatim } from "../translation";
import { GRANT_LEVELS, type GrantLevel, LEVEL_HINTS, resolveGrantPath } from "./grants-api";

/** The values of the grant fields. An empty `level` means no access. */
export interface GrantDraft {
  mount: string;
  /** A folder or secret, as the user typed it. */
  path: string;
  level: GrantLevel | "";
}

export const EMPTY_GRANT: GrantDraft = { mount: "", path: "", level: "" };

/** Return the path, including its mount, and the level of a grant. Null until both are filled in. */
export async function toGrant(
  { mount, path, level }: GrantDraft,
  kvs: KvMount[],
): Promise<{ path: string; level: GrantLevel } | null> {
  const kv = kvs.find(({ path }) => path === mount) ?? kvs[0];
  return kv && level && path.trim() ? { path: kv.path + (await resolveGrantPath(kv, path)), level } : null;
}

interface Props {
  kvs: KvMount[];
  value: GrantDraft;
  onChange: (draft: GrantDraft) => void;
  /** Whether to offer a "no access" option. */
  optional?: boolean;
}

/** Renders the fields of a grant: its level, its mount, and a folder or secret. */
export function GrantFields({ kvs, value, onChange, optional }: Props): JSX.Element {
  return (
    <>
      <Select
        label="Access level"
        value={value.level}
        options={optional ? [["", "no access"], ...GRANT_LEVELS] : GRANT_LEVELS}
        onValueChange={(level) => onChange({ ...value, level: level as GrantLevel })}
      />
      {value.level ? (
        <>
          <p class="quiet">{LEVEL_HINTS[value.level]}</p>
          <Select
            label="Mount"
            value={value.mount || (kvs[0]?.path ?? "")}
            options={kvs.map(({ path }) => [path, verbatim(path.slice(0, -1))])}
            onValueChange={(mount) => onChange({ ...value, mount })}
          />
          <PathField
            kv={kvs.find(({ path }) => path === value.mount) ?? kvs[0]}
            value={value.path}
            onValueChange={(path) => onChange({ ...value, path })}
          />
        </>
      ) : null}
    </>
  );
}

interface PathProps {
  kv: KvMount | undefined;
  value: string;
  onValueChange: (path: string) => void;
}

/**
 * Renders a path field with suggestions. Its hint says whether the path is a secret, a folder or does not exist yet,
 * because a grant with a typo would otherwise be accepted silently.
 */
function PathField({ kv, value, onValueChange }: PathProps): JSX.Element {
  const datalistId = useId();
  const input = value.trim().replace(/^\/+/, "");
  const parent = input.replace(/[^/]*\/*$/, "");
  const query = useQuery(async () => {
    const names = kv ? await nullIfDenied(listKeys(kv.encodedApiPath("metadata", parent))) : null;
    return names && names.map((name) => parent + name);
  }, [kv, parent]);
  const paths = query.value;
  const hint = (): string => {
    if (value.trim() && !input) return "The grant applies to everything in this mount.";
    if (!input) return "For example, family or family/wifi. Enter / for the whole mount.";
    if (query.error) return errorText(query.error);
    if (paths === null) return "You cannot see whether this exists. The grant applies to a folder with this name.";
    if (!paths) return "";
    if (paths.includes(input) && !input.endsWith("/")) return "The grant applies only to this secret.";
    return paths.includes(input.replace(/\/*$/, "/"))
      ? "The grant applies to everything in this folder."
      : "This folder does not exist yet. The grant will apply to secrets that are stored there later.";
  };
  return (
    <>
      <Field
        label="Folder or secret"
        required
        pattern=".*\S.*"
        value={value}
        onValueChange={onValueChange}
        list={datalistId}
        hint={hint()}
      />
      <datalist id={datalistId}>
        {paths?.map((path) => (
          <option key={path} value={path} />
        ))}
      </datalist>
    </>
  );
}
