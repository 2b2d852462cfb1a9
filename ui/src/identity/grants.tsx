import { Folder, KeyRound, Plus, X } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { nullIfDenied } from "../api";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { showErrorToast } from "../components/toast";
import { routeHref } from "../router";
import { type KvMount, listKvMounts, toKvMount } from "../secrets/kv";
import { verbatim } from "../translation";
import { EMPTY_GRANT, type GrantDraft, GrantFields, toGrant } from "./grant-fields";
import { GrantWarnings } from "./grant-warnings";
import {
  convertPolicies,
  describeLevel,
  detachPolicy,
  fetchGeneratedPolicies,
  fetchHolderGrants,
  type GrantLevel,
  isSecretPath,
  previewConversion,
  previewGrant,
  setGrant,
} from "./grants-api";

const FLAG_LABELS: Record<string, string> = {
  wildcard: "contains a wildcard",
  extra_rules: "has extra rules",
  expires: "expires",
  invalid_path: "invalid path",
};

interface Props {
  /** The API path of the entity or group. */
  path: string;
  policies: string[];
  onChanged: () => void;
}

/**
 * Lists and edits the grants of an entity or group, and the policies that earlier releases generated instead of grants.
 */
export function GrantsCard({ path, policies, onChanged }: Props): JSX.Element | null {
  const query = useQuery(
    async () => {
      const [mounts, access] = await Promise.all([
        listKvMounts(),
        nullIfDenied(Promise.all([fetchHolderGrants(path), fetchGeneratedPolicies(path)])),
      ]);
      return (
        access && {
          kvs: mounts.map(toKvMount),
          grants: Object.entries(access[0]),
          generated: Object.entries(access[1]),
        }
      );
    },
    [path],
    policies,
  );
  if (query.value === null) {
    return (
      <Card title="Access to secrets">
        <p class="quiet">You do not have permission to see the grants.</p>
      </Card>
    );
  }
  if (!query.value) return null;
  const { kvs, grants, generated } = query.value;
  if (!kvs.length && !grants.length && !generated.length) return null;
  const handleDone = (): void => {
    query.reload();
    onChanged();
  };
  return (
    <Card
      title="Access to secrets"
      actions={
        kvs.length ? (
          <DialogButton label="Add grant" icon={Plus}>
            {(close) => <AddGrantForm path={path} kvs={kvs} onDone={handleDone} onClose={close} />}
          </DialogButton>
        ) : null
      }
    >
      {grants.length || generated.length ? (
        <SearchableList items={grants} label="Search grants" textOf={([grantPath]) => grantPath}>
          {(matches) => (
            <ul class="list wrapped">
              {matches.map(([grantPath, level]) => (
                <GrantRow
                  key={grantPath}
                  kvs={kvs}
                  path={grantPath}
                  level={level}
                  onRemove={() => setGrant(path, grantPath, null).then(handleDone)}
                />
              ))}
              {generated.map(([name, { path: grantPath, level, flags }]) => (
                <GrantRow
                  key={`policy ${name}`}
                  kvs={kvs}
                  path={grantPath}
                  level={level}
                  policy={name}
                  flagged={flags.length > 0}
                  onRemove={() => detachPolicy(path, name).then(handleDone)}
                >
                  {flags.map((flag) => (
                    <Badge key={flag} kind="bad">
                      {FLAG_LABELS[flag] ?? flag}
                    </Badge>
                  ))}
                </GrantRow>
              ))}
            </ul>
          )}
        </SearchableList>
      ) : (
        <p class="quiet">No grants. Policies may still give access to secrets.</p>
      )}
      {generated.some(([, { flags }]) => !flags.length) ? (
        <ConvertPoliciesButton path={path} onDone={handleDone} />
      ) : null}
    </Card>
  );
}

interface GrantRowProps {
  kvs: KvMount[];
  path: string;
  level: GrantLevel;
  /** The name of the generated policy, if this is not a grant. */
  policy?: string;
  flagged?: boolean;
  onRemove: () => Promise<void>;
  children?: ComponentChildren;
}

/** Renders a grant or a generated policy, with a button that removes it. */
function GrantRow({ kvs, path, level, policy, flagged, onRemove, children }: GrantRowProps): JSX.Element {
  const scope = isSecretPath(path)
    ? "this secret"
    : kvs.some((kv) => kv.path === path)
      ? "the whole mount"
      : "this folder";
  const summary = `Has ${describeLevel(level)} access to ${scope}${policy ? ` through the policy ${verbatim(policy)}` : ""}`;
  return (
    <ListItem
      icon={isSecretPath(path) ? KeyRound : Folder}
      name={path.replace(/\/$/, "")}
      subtitle={
        flagged ? `Review the policy ${verbatim(policy ?? "")}: it may give access to more than this path` : summary
      }
      href={policy && routeHref("policies", policy)}
    >
      {children}
      <Button
        label={`Remove access to ${verbatim(path)}`}
        icon={X}
        iconOnly
        kind="bare"
        onClick={() => void onRemove().catch(showErrorToast)}
      />
    </ListItem>
  );
}

interface ChangeProps {
  path: string;
  onDone: () => void;
}

function AddGrantForm({
  path,
  kvs,
  onDone,
  onClose,
}: ChangeProps & { kvs: KvMount[]; onClose: () => void }): JSX.Element {
  const [draft, setDraft] = useState<GrantDraft>({ ...EMPTY_GRANT, level: "reader" });
  const preview = async (): Promise<string[]> => {
    const grant = await toGrant(draft, kvs);
    return grant ? previewGrant(path, grant.path, grant.level) : [];
  };
  const save = async (): Promise<void> => {
    const grant = await toGrant(draft, kvs);
    if (grant) await setGrant(path, grant.path, grant.level);
    onClose();
    onDone();
  };
  return (
    <Form action={save} submitLabel="Grant access" onCancel={onClose}>
      <GrantFields kvs={kvs} value={draft} onChange={setDraft} />
      <GrantWarnings dryRun={preview} inputs={[path, draft]} />
    </Form>
  );
}

/** Renders a button that previews and then replaces a holder's generated policies with grants. */
function ConvertPoliciesButton({ path, onDone }: ChangeProps): JSX.Element {
  const convert = async (close: () => void): Promise<void> => {
    await convertPolicies(path);
    close();
    onDone();
  };
  return (
    <DialogButton label="Convert policies to grants">
      {(close) => (
        <Form action={() => convert(close)} submitLabel="Convert" onCancel={close}>
          <p>
            An earlier release stored this access as policies. Convert them to grants so that access can follow a folder
            when an administrator moves it.
          </p>
          <GrantWarnings dryRun={() => previewConversion(path)} inputs={[path]} />
        </Form>
      )}
    </DialogButton>
  );
}
