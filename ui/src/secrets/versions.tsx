import { GitCompareArrows, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { post } from "../api";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { ConfirmButton } from "../components/confirm-button";
import { Form } from "../components/form";
import { formatDateTime } from "../format";
import { AffectedProjects } from "./affected-projects";
import type { KvMount } from "./kv";
import { isDeleted, type StoredSecret } from "./secrets-api";
import { VersionComparison } from "./version-comparison";

interface Props {
  kv: KvMount;
  name: string;
  secret: StoredSecret;
  onSelectVersion: (version: number) => void;
  onChanged: () => void;
}

/** Lists a secret's versions, newest first, with actions to view, compare, undelete and destroy them. */
export function VersionHistory({ kv, name, secret, onSelectVersion, onChanged }: Props): JSX.Element | null {
  const [comparedVersion, setComparedVersion] = useState(0);
  const versionAction = (kind: string, version: number) => async (): Promise<void> => {
    await post(kv.encodedApiPath(kind, name), { versions: [version] });
    onChanged();
  };
  const versions = Object.entries(secret.versions)
    .map(([number, version]) => ({
      number: Number(number),
      deleted: isDeleted(version),
      ...version,
    }))
    .reverse();
  if (!versions.length) return null;
  return (
    <Card title="Versions">
      <ul class="list versions">
        {versions.map(({ number, destroyed, deleted, created_time: time }) => (
          <li class="item" key={number}>
            <button
              type="button"
              class="whole"
              aria-current={number === secret.version ? "true" : undefined}
              onClick={() => onSelectVersion(number)}
            >
              <span class="names">
                <strong>Version {number}</strong>
                <small>{formatDateTime(time)}</small>
              </span>
            </button>
            {destroyed || deleted ? <Badge>{destroyed ? "destroyed" : "deleted"}</Badge> : null}
            {number !== secret.version && !destroyed && !deleted && secret.data ? (
              <Button
                label="Compare"
                icon={GitCompareArrows}
                kind="bare"
                aria-pressed={number === comparedVersion}
                onClick={() => setComparedVersion(number === comparedVersion ? 0 : number)}
              />
            ) : null}
            {deleted && !destroyed && secret.may.undelete ? (
              <Form submitLabel="Restore" secondary action={versionAction("undelete", number)} />
            ) : null}
            {!destroyed && secret.may.destroy ? (
              <ConfirmButton
                label={`Destroy version ${number}`}
                icon={Trash2}
                question={`Destroy version ${number}? This cannot be undone.`}
                action={versionAction("destroy", number)}
                details={
                  number === secret.latestVersion && <AffectedProjects paths={[kv.path + name]} action="delete" />
                }
              />
            ) : null}
          </li>
        ))}
      </ul>
      {comparedVersion && comparedVersion !== secret.version && secret.data ? (
        <VersionComparison
          kv={kv}
          name={name}
          data={secret.data}
          version={secret.version}
          otherVersion={comparedVersion}
        />
      ) : null}
    </Card>
  );
}
