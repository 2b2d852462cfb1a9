import { ChevronLeft, Pencil, Share2 } from "lucide-preact";
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Button } from "../components/button";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { formatTimeAgo } from "../format";
import { GrantAccessButton } from "../identity/grant-access";
import { focusContent, navigate, routeHref } from "../router";
import { EditMetadataButton } from "./custom-metadata";
import { DeleteSecretButton } from "./delete-secret";
import { ExportDotenvButton } from "./dotenv-transfer";
import { SecretEditor } from "./editor";
import { FavouriteButton } from "./favourite-button";
import type { KvMount } from "./kv";
import { MissingSecret } from "./missing-secret";
import { MoveButton } from "./move";
import { SecretReaders } from "./readers";
import { readSecret, type StoredSecret } from "./secrets-api";
import { SecretValues } from "./values";
import { VersionHistory } from "./versions";

interface Props {
  kv: KvMount;
  name: string;
  /** Called when the folder listing needs reloading. */
  onChanged: () => void;
}

function describeVersion({ versions, version, latestVersion }: StoredSecret): string {
  const time = versions[version]?.created_time;
  const newerNote = version < latestVersion ? ` (the latest is ${latestVersion})` : "";
  return time ? `Version ${version}, ${formatTimeAgo(time)}${newerNote}` : "";
}

/** Shows a secret's values, versions and actions. Opens the editor for a new secret or one that is write-only. */
export function SecretDetail({ kv, name, onChanged }: Props): JSX.Element {
  const [version, setVersion] = useState(0);
  /** Null unless editing. Otherwise the key to generate a new password for, or "". */
  const [editing, setEditing] = useState<string | null>(null);
  const query = useQuery(() => readSecret(kv, name, version), [version]);
  useEffect(focusContent, []); // the first secret opened in a mount renders after the route change
  const refresh = (): void => {
    setEditing(null);
    setVersion(0);
    query.reload();
    onChanged();
  };
  const folder = kv.path + name.replace(/[^/]+$/, "");
  const backToFolder = (): void => {
    onChanged();
    navigate("secrets", folder);
  };
  const title = name.split("/").pop() ?? "";
  return (
    <>
      <a class="back" href={routeHref("secrets", folder)}>
        <ChevronLeft />
        {folder.split("/").at(-2)}
      </a>
      {query.error ? <PageTitle text={title} /> : null}
      <QueryResult query={query}>
        {(secret) => {
          const mayRemove = kv.versioned ? secret.may.deleteMetadata : secret.may.deleteNewest;
          const mayMove = mayRemove && secret.may.create;
          if (
            editing !== null ||
            secret.writeOnly ||
            (!secret.latestVersion && secret.may.write && !secret.restorableUntil)
          ) {
            return (
              <>
                <PageTitle
                  text={title}
                  description={
                    secret.writeOnly
                      ? secret.may.create
                        ? "You can write this secret, but not read it. After you save it, you will not be able to view it."
                        : "You can overwrite this secret if it exists, but you cannot read it."
                      : !secret.latestVersion
                        ? "This secret does not exist yet. You can create it here."
                        : mayMove
                          ? undefined
                          : "You can edit the values of this secret, but you cannot rename it."
                  }
                />
                <SecretEditor
                  kv={kv}
                  name={name}
                  secret={secret}
                  rotateKey={editing ?? ""}
                  onDone={secret.writeOnly ? backToFolder : refresh}
                  onCancel={secret.latestVersion && !secret.writeOnly ? () => setEditing(null) : backToFolder}
                />
              </>
            );
          }
          const mayEdit = secret.may.write && !secret.hasLossyNumbers;
          return (
            <>
              <PageTitle text={title} description={describeVersion(secret)}>
                <FavouriteButton path={kv.path + name} />
                {secret.data && secret.may.share ? (
                  <a
                    class="button"
                    href={routeHref("share", kv.path + name)}
                    aria-label={`Share ${title}`}
                    title={`Share ${title}`}
                  >
                    <Share2 />
                    Share
                  </a>
                ) : null}
                {secret.latestVersion ? <GrantAccessButton kv={kv} path={name} /> : null}
                {secret.latestVersion && secret.may.editMetadata ? (
                  <EditMetadataButton kv={kv} name={name} notes={secret.notes} onSaved={refresh} />
                ) : null}
                {secret.latestVersion && (secret.data || mayRemove) ? (
                  <MoveButton
                    path={kv.path + name}
                    mayRemove={mayRemove}
                    mayCreate={secret.may.create}
                    onChanged={onChanged}
                  />
                ) : null}
                {mayEdit ? (
                  <Button
                    label={secret.data ? "Edit" : secret.latestVersion ? "Create new version" : "Create new secret"}
                    icon={Pencil}
                    kind="main"
                    onClick={() => setEditing("")}
                  />
                ) : null}
              </PageTitle>
              {secret.data ? (
                <SecretValues
                  key={secret.version}
                  data={secret.data}
                  notes={secret.notes}
                  command={kv.cliCommand(name)}
                  onRotate={mayEdit && secret.version === secret.latestVersion ? setEditing : undefined}
                />
              ) : (
                <MissingSecret kv={kv} name={name} secret={secret} onRestored={refresh} />
              )}
              {secret.hasLossyNumbers ? (
                <p class="quiet">
                  This secret contains a number that your browser would round. Use the CLI to edit it.
                </p>
              ) : null}
              <VersionHistory kv={kv} name={name} secret={secret} onSelectVersion={setVersion} onChanged={refresh} />
              {secret.latestVersion ? <SecretReaders path={kv.apiPath("data", name)} /> : null}
              <div class="buttons">
                {secret.data && !secret.hasLossyNumbers ? <ExportDotenvButton name={title} data={secret.data} /> : null}
                <DeleteSecretButton kv={kv} name={name} secret={secret} onChanged={refresh} onDeleted={backToFolder} />
              </div>
            </>
          );
        }}
      </QueryResult>
    </>
  );
}
