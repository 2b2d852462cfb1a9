import { Braces, ChevronLeft, History, List, Pencil, Share2, Terminal, Undo2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ActionMenu } from "../components/action-menu";
import { Button } from "../components/button";
import { copyToClipboard } from "../components/clipboard";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { GrantAccessButton } from "../identity/grant-access";
import { SecretDeliveries } from "../machines/deliveries";
import { markPageOutdated } from "../refresh";
import { navigate, routeHref } from "../router";
import { verbatim } from "../translation";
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
import { useStartAtTop } from "./start-at-top";
import { SecretValues } from "./values";
import { describeWrite, VersionHistory } from "./versions";

interface Props {
  kv: KvMount;
  name: string;
}

function describeVersion({ versions, version, latestVersion }: StoredSecret): string {
  const written = versions[version];
  const newerNote = version < latestVersion ? ` (the latest is ${latestVersion})` : "";
  return written ? `Version ${version}, ${describeWrite(written)}${newerNote}` : "";
}

/** Shows a secret's values, versions and actions. Opens the editor for a new secret or one that is write-only. */
export function SecretDetail({ kv, name }: Props): JSX.Element {
  const [version, setVersion] = useState(0);
  /** Null unless editing. Otherwise the key to generate a new password for, or "". */
  const [editing, setEditing] = useState<string | null>(null);
  const [showVersions, setShowVersions] = useState(false);
  const [showJson, setShowJson] = useState(false);
  /** The older version that the user is about to save as a new one. */
  const [restoring, setRestoring] = useState<StoredSecret | null>(null);
  const query = useQuery(async () => {
    const secret = await readSecret(kv, name, version);
    return { secret, latest: secret.version < secret.latestVersion ? await readSecret(kv, name, 0) : secret };
  }, [kv, name, version]);
  const closeEditor = (): void => {
    setEditing(null);
    setRestoring(null);
  };
  useStartAtTop(editing, restoring, showVersions, version);
  const refresh = (): void => {
    closeEditor();
    setShowVersions(false);
    setVersion(0);
    markPageOutdated(); // This also follows a conflict, in which nothing was written.
  };
  const folder = kv.path + name.replace(/[^/]+$/, "");
  const backToFolder = (): void => navigate("secrets", folder);
  const baseName = name.split("/").pop() ?? "";
  const title = verbatim(baseName);
  return (
    <>
      <a class="back" href={routeHref("secrets", folder)}>
        <ChevronLeft />
        {verbatim(folder.split("/").at(-2) ?? "")}
      </a>
      {query.error ? <PageTitle text={title} /> : null}
      <QueryResult query={query}>
        {({ secret, latest }) => {
          const mayRemove = kv.versioned ? secret.may.deleteMetadata : secret.may.deleteNewest;
          const mayMove = mayRemove && secret.may.create;
          if (
            editing !== null ||
            restoring ||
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
                  secret={restoring ?? secret}
                  latest={latest}
                  restores={Boolean(restoring)}
                  rotateKey={editing ?? ""}
                  onDone={secret.writeOnly ? backToFolder : refresh}
                  onCancel={secret.latestVersion && !secret.writeOnly ? closeEditor : backToFolder}
                />
              </>
            );
          }
          const history = (
            <VersionHistory
              kv={kv}
              name={name}
              latest={latest}
              onRestore={setRestoring}
              onView={(number) => {
                setVersion(number === latest.version ? 0 : number);
                setShowVersions(false);
              }}
              onChanged={() => setVersion(0)}
            />
          );
          if (showVersions) {
            return (
              <>
                <PageTitle text={title} />
                <p class="version-line">
                  <Button
                    label="Back to the values"
                    icon={ChevronLeft}
                    kind="bare"
                    onClick={() => {
                      setVersion(0);
                      setShowVersions(false);
                    }}
                  />
                </p>
                {history}
              </>
            );
          }
          const mayEdit = secret.may.write && !secret.hasLossyNumbers;
          return (
            <>
              <PageTitle text={title}>
                <FavouriteButton path={kv.path + name} />
                {secret.data && secret.may.share ? (
                  <a class="button" href={routeHref("share", kv.path + name)} aria-label="Share this secret">
                    <Share2 />
                    Share
                  </a>
                ) : null}
                {secret.latestVersion ? <GrantAccessButton kv={kv} path={name} /> : null}
                {mayEdit && secret.data && secret !== latest ? (
                  <Button label="Restore this version" icon={Undo2} onClick={() => setRestoring(secret)} />
                ) : null}
                {mayEdit ? (
                  <Button
                    label={secret.data ? "Edit" : secret.latestVersion ? "Create new version" : "Create new secret"}
                    icon={Pencil}
                    kind="main"
                    onClick={() => setEditing("")}
                  />
                ) : null}
                {secret.latestVersion ? (
                  <ActionMenu label="Tools">
                    {secret.may.editMetadata ? (
                      <EditMetadataButton kv={kv} name={name} notes={secret.notes} onSaved={refresh} />
                    ) : null}
                    {secret.data || mayRemove ? (
                      <MoveButton path={kv.path + name} mayRemove={mayRemove} mayCreate={secret.may.create} />
                    ) : null}
                    {secret.data ? (
                      <>
                        <Button
                          label={showJson ? "Show as a list" : "Show as JSON"}
                          icon={showJson ? List : Braces}
                          onClick={() => setShowJson(!showJson)}
                        />
                        {secret.hasLossyNumbers ? null : <ExportDotenvButton name={baseName} data={secret.data} />}
                      </>
                    ) : null}
                    <Button
                      label="Copy command"
                      icon={Terminal}
                      onClick={() => void copyToClipboard(kv.cliCommand(name), "the command")}
                    />
                  </ActionMenu>
                ) : null}
              </PageTitle>
              {describeVersion(secret) ? (
                <p class="version-line">
                  {describeVersion(secret)}
                  {secret.data ? (
                    <Button label="Show versions" icon={History} kind="bare" onClick={() => setShowVersions(true)} />
                  ) : null}
                </p>
              ) : null}
              <SecretDeliveries path={kv.path + name} />
              {secret.data ? (
                <SecretValues
                  key={secret.version}
                  data={secret.data}
                  notes={secret.notes}
                  showJson={showJson}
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
              {secret.data ? null : history}
              {secret.latestVersion ? <SecretReaders path={kv.apiPath("data", name)} /> : null}
              <div class="buttons">
                <DeleteSecretButton kv={kv} name={name} secret={secret} onChanged={refresh} onDeleted={backToFolder} />
              </div>
            </>
          );
        }}
      </QueryResult>
    </>
  );
}
