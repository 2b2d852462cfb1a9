import { Users } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest, listWithInfo } from "../api";
import { fetchCapabilities } from "../capabilities";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { WarningList } from "../components/warning-list";
import { Select } from "../components/select";
import { showToast } from "../components/toast";
import type { KvMount } from "../secrets/kv";
import { serverText, verbatim } from "../translation";
import { GrantWarnings } from "./grant-warnings";
import {
  describeLevel,
  fetchGrantsForPath,
  GRANT_LEVELS,
  type GrantLevel,
  isSecretPath,
  LEVEL_HINTS,
  setGrant,
} from "./grants-api";
import { type Entity, entityChoiceName, type Group } from "./model";

const REQUIRED_PATHS = ["identity/entity/id/x", "identity/group/id/x", "sys/policies/acl/grant-x"];
const WHO_CAN_PATH = "sys/internal/acl/who-can";

interface Props {
  kv: KvMount;
  /** Relative to the mount. A folder's path ends in a slash. */
  path: string;
}

/** Renders a button that grants an entity or group access to a secret or folder. Only administrators see it. */
export function GrantAccessButton({ label, ...props }: Props & { label?: string }): JSX.Element | null {
  const may = useQuery(() => fetchCapabilities(...REQUIRED_PATHS), []).value;
  const iconButton = isSecretPath(props.path)
    ? { label: "Manage access to this secret", iconOnly: true, caption: "Access" }
    : { label: "Manage access to this folder", iconOnly: true, kind: "bare" as const };
  return may && REQUIRED_PATHS.every((path) => may(path, "update")) ? (
    <DialogButton icon={Users} {...(label ? { label } : iconButton)}>
      {(close) => <GrantAccessForm {...props} onClose={close} />}
    </DialogButton>
  ) : null;
}

/** List all entities and groups as pairs of API path and display name, sorted by name. */
async function listHolders(): Promise<[string, string][]> {
  const [entities, groups] = await Promise.all([
    listWithInfo<Entity>("identity/entity/id"),
    listWithInfo<Group>("identity/group/id"),
  ]);
  const entityOptions = entities.keys.map((id): [string, string] => {
    const entity = entities.key_info?.[id];
    return [`identity/entity/id/${id}`, verbatim(entity ? entityChoiceName(entity) : id)];
  });
  const groupOptions = groups.keys.map((id): [string, string] => [
    `identity/group/id/${id}`,
    `${verbatim(groups.key_info?.[id]?.name ?? id)} (group)`,
  ]);
  return [...entityOptions, ...groupOptions].sort(([, a], [, b]) => a.localeCompare(b));
}

/** Fetch the names of those who can read a path. An entity and a user with the same name appear once. Null on error. */
const fetchReaderNames = (path: string): Promise<{ names: string[]; warnings: string[] } | null> =>
  apiRequest<{ holders: { kind: string; name: string }[] }>(
    "GET",
    `${WHO_CAN_PATH}?${new URLSearchParams({ path })}`,
  ).then(
    ({ data: { holders }, warnings }) => ({
      names: [
        ...new Set(holders.map(({ kind, name }) => (/^entity$|\/users$/.test(kind) ? name : `${name} (${kind})`))),
      ],
      warnings,
    }),
    () => null,
  );

/** Shows who has access to a path, and a form that grants access to an entity or group. */
function GrantAccessForm({ kv, path, onClose }: Props & { onClose: () => void }): JSX.Element {
  const [holderPath, setHolderPath] = useState("");
  const [level, setLevel] = useState<GrantLevel>("reader");
  const query = useQuery(async () => {
    const samplePath = kv.apiPath("data", isSecretPath(path) ? path : `${path}x`);
    const [holders, readers, grants] = await Promise.all([
      listHolders(),
      fetchReaderNames(samplePath),
      fetchGrantsForPath(kv.path + path),
    ]);
    return { holders, readers, grants };
  }, []);
  return (
    <QueryResult query={query}>
      {({ holders, readers, grants }) => {
        const nameOf = (holder: string): string | undefined => holders.find(([candidate]) => candidate === holder)?.[1];
        const allow = async (): Promise<void> => {
          const warnings = await setGrant(holderPath, kv.path + path, level);
          showToast(
            [`${nameOf(holderPath)} now has access to ${verbatim(kv.path + path)}.`, ...warnings.map(serverText)].join(
              " ",
            ),
          );
          onClose();
        };
        return (
          <>
            {readers ? (
              <p>Currently, {verbatim(readers.names.join(", ")) || "only administrators"} can read it.</p>
            ) : null}
            <WarningList warnings={readers?.warnings ?? []} />
            {grants.length ? (
              <ul>
                {grants.map((grant) => (
                  <li key={grant.id + grant.path}>
                    {nameOf(`identity/${grant.kind}/id/${grant.id}`) ?? verbatim(grant.name)} has{" "}
                    {describeLevel(grant.level)} access to <code>{grant.path}</code>
                  </li>
                ))}
              </ul>
            ) : null}
            {holders.length ? (
              <Form action={allow} submitLabel="Grant access" onCancel={onClose}>
                <Select
                  label="User or group"
                  value={holderPath}
                  placeholder="Choose…"
                  options={holders}
                  onValueChange={setHolderPath}
                />
                <Select
                  label="Access level"
                  value={level}
                  options={GRANT_LEVELS}
                  onValueChange={(text) => setLevel(text as GrantLevel)}
                />
                <p class="quiet">{LEVEL_HINTS[level]}</p>
                <GrantWarnings
                  dryRun={async () => (holderPath ? setGrant(holderPath, kv.path + path, level, true) : [])}
                  inputs={[holderPath, level]}
                />
              </Form>
            ) : (
              <p>
                There are no other users yet. <a href="#/people">Add user</a>
              </p>
            )}
          </>
        );
      }}
    </QueryResult>
  );
}
