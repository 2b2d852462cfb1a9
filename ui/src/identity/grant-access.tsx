import { UserRound, Users } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest, listWithInfo, nullOnStatus } from "../api";
import { fetchCapabilities } from "../capabilities";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { WarningList } from "../components/warning-list";
import { Select } from "../components/select";
import { showToast } from "../components/toast";
import { routeHref } from "../router";
import type { KvMount } from "../secrets/kv";
import { verbatim } from "../translation";
import { GrantWarnings } from "./grant-warnings";
import {
  describeLevel,
  fetchGrantsForPath,
  GRANT_LEVELS,
  type GrantLevel,
  type GrantWithHolder,
  isSecretPath,
  LEVEL_HINTS,
  previewGrant,
  setGrant,
} from "./grants-api";
import { type Entity, entityChoiceName, type Group } from "./model";
import { RemoveGrantButton } from "./remove-grant";

const REQUIRED_PATHS = ["identity/entity/id/x", "identity/group/id/x", "sys/policies/acl/grant-x"];
const WHO_CAN_PATH = "sys/internal/acl/who-can";

interface Props {
  kv: KvMount;
  /** Relative to the mount. A folder's path ends in a slash. */
  path: string;
}

/** Renders a button that grants and removes access to a secret or folder. Only administrators see it. */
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

/** Fetch the names of those who can read a path, or null if that is denied. An entity and its user appear once. */
async function fetchReaderNames(path: string): Promise<{ names: string[]; warnings: string[] } | null> {
  const url = `${WHO_CAN_PATH}?${new URLSearchParams({ path })}`;
  const response = await nullOnStatus(apiRequest<{ holders: { kind: string; name: string }[] }>("GET", url), 403, 404);
  if (!response) return null;
  const names = response.data.holders.map(({ kind, name }) =>
    /^entity$|\/users$/.test(kind) ? name : `${name} (${kind})`,
  );
  return { names: [...new Set(names)], warnings: response.warnings };
}

const holderOf = ({ kind, id }: GrantWithHolder): string => `identity/${kind}/id/${id}`;

interface GrantListProps {
  grants: GrantWithHolder[];
  nameOf: (grant: GrantWithHolder) => string;
}

/** Lists grants with their holders, and buttons that remove them. */
function GrantList({ grants, nameOf }: GrantListProps): JSX.Element {
  return (
    <SearchableList items={grants} label="Search grants" textOf={(grant) => `${nameOf(grant)} ${grant.path}`}>
      {(matches) => (
        <ul class="list wrapped" aria-label="Grants">
          {matches.map((grant) => (
            <ListItem
              key={grant.id + grant.path}
              icon={grant.kind === "group" ? Users : UserRound}
              isTranslatable
              name={nameOf(grant)}
              subtitle={`Has ${describeLevel(grant.level)} access to ${verbatim(grant.path)}`}
              href={routeHref(grant.kind, grant.id)}
            >
              <RemoveGrantButton grant={grant} name={nameOf(grant)} />
            </ListItem>
          ))}
        </ul>
      )}
    </SearchableList>
  );
}

/** Shows who has access to a path, and lets the user grant and remove access. */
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
  }, [kv, path]);
  return (
    <QueryResult query={query}>
      {({ holders, readers, grants }) => {
        const nameOf = (holder: string): string | undefined => holders.find(([candidate]) => candidate === holder)?.[1];
        const allow = async (): Promise<void> => {
          await setGrant(holderPath, kv.path + path, level);
          showToast(`${nameOf(holderPath)} now has access to ${verbatim(kv.path + path)}.`);
          onClose();
        };
        return (
          <>
            {readers ? (
              <p>Currently, {verbatim(readers.names.join(", ")) || "only administrators"} can read it.</p>
            ) : null}
            <WarningList warnings={readers?.warnings ?? []} />
            {grants.length ? (
              <GrantList grants={grants} nameOf={(grant) => nameOf(holderOf(grant)) ?? verbatim(grant.name)} />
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
                  dryRun={async () => (holderPath ? previewGrant(holderPath, kv.path + path, level) : [])}
                  inputs={[holderPath, level, grants]}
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
