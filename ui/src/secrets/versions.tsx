import { ChevronDown, ChevronRight, Undo2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Data, post } from "../api";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { ConfirmButton } from "../components/confirm-button";
import { ErrorMessage } from "../components/error-message";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { isSameValue } from "../components/same-value";
import { showToast } from "../components/toast";
import { useQuery } from "../components/use-query";
import { formatDateTime, formatTimeAgo, pluralize } from "../format";
import { markPageOutdated } from "../refresh";
import { verbatim } from "../translation";
import { AffectedProjects } from "./affected-projects";
import { diffSecrets } from "./diff";
import { DiffTable } from "./diff-table";
import type { KvMount } from "./kv";
import { CHANGED_MESSAGE, hasChanged, isDeleted, readSecretData, type StoredSecret, type Version } from "./secrets-api";

const PAGE_SIZE = 10;
const MAX_KEYS_NAMED = 4;
const VERBS = { changed: "Changed", added: "Added", removed: "Removed" };

interface Props {
  kv: KvMount;
  name: string;
  latest: StoredSecret;
  onView: (version: number) => void;
  onRestore: (older: StoredSecret) => void;
  onChanged: () => void;
}

/** A version whose values have been read. */
type ReadVersion = StoredSecret & { data: Data };

export const describeWrite = ({ created_time: time, created_by: author }: Version): string =>
  formatTimeAgo(time) + (author?.actor ? ` by ${verbatim(author.actor)}` : "");

const newestFirst = ({ versions }: StoredSecret): [number, Version][] =>
  Object.entries(versions)
    .map(([number, version]): [number, Version] => [Number(number), version])
    .reverse();

/**
 * Read the first `count` versions, and one more to compare the last of them with. This stops at the first error, so
 * that a secret whose reads need approval does not get a request for each version.
 */
async function readVersions(
  { kv, name, latest }: Pick<Props, "kv" | "name" | "latest">,
  count: number,
): Promise<{ read: ReadVersion[]; error?: Error }> {
  const read: ReadVersion[] = [];
  for (const [index, [version, details]] of newestFirst(latest).entries()) {
    if (isDeleted(details)) continue;
    try {
      if (version === latest.version && latest.data) {
        read.push({ ...latest, data: latest.data });
      } else {
        const { data, hasLossyNumbers } = await readSecretData(kv, name, version);
        read.push({ ...latest, version, data: data.data as Data, hasLossyNumbers });
      }
    } catch (error) {
      return { read, error: error as Error };
    }
    if (index >= count) break;
  }
  return { read };
}

/** Names the keys that differ from the previous version that can still be read. */
function ChangedKeys({ current, previous }: { current: ReadVersion; previous?: ReadVersion }): JSX.Element {
  if (!previous) {
    const fields = pluralize(Object.keys(current.data).length, "field");
    return <div>{current.version === 1 ? `Created with ${fields}` : fields}</div>;
  }
  const differences = diffSecrets(previous.data, current.data);
  const since = previous.version === current.version - 1 ? "" : ` since version ${previous.version}`;
  if (differences.every(({ kind }) => kind === "same")) return <div>No changes{since}</div>;
  return (
    <>
      {Object.entries(VERBS).map(([kind, verb]) => {
        const keys = differences.filter((difference) => difference.kind === kind).map(({ key }) => key);
        return keys.length ? (
          <div key={kind}>
            {verb + since} <code>{keys.slice(0, MAX_KEYS_NAMED).join(", ")}</code>
            {keys.length > MAX_KEYS_NAMED ? ` and ${keys.length - MAX_KEYS_NAMED} more` : ""}
          </div>
        ) : null;
      })}
    </>
  );
}

/** Shows a version, with "Restore" in its row. Its differences and "Destroy" appear when the user expands it. */
function VersionRow(props: Props & { number: number; details: Version; read: ReadVersion[] }): JSX.Element {
  const { kv, name, latest, number, details, read } = props;
  const [expanded, setExpanded] = useState(false);
  const current = read.find(({ version }) => version === number);
  const previous = read.find(({ version }) => version < number);
  const isLatest = number === latest.latestVersion;
  const isCurrent =
    current && latest.data && diffSecrets(latest.data, current.data).every(({ kind }) => kind === "same");
  const apply = (action: string) => async (): Promise<void> => {
    if (await hasChanged(kv, name, latest)) showToast(CHANGED_MESSAGE);
    else await post(kv.encodedApiPath(action, name), { versions: [number] });
    markPageOutdated();
    props.onChanged();
  };
  return (
    <li>
      <div class="version-head">
        <Button
          label={`Version ${number}`}
          icon={expanded ? ChevronDown : ChevronRight}
          kind="bare"
          aria-expanded={expanded}
          onClick={() => setExpanded(!expanded)}
        />
        {isDeleted(details) ? <Badge>{details.destroyed ? "destroyed" : "deleted"}</Badge> : null}
        {isCurrent ? isLatest ? <Badge kind="good">latest</Badge> : <Badge>same as the latest</Badge> : null}
        {current && !isCurrent && !current.hasLossyNumbers && latest.may.write ? (
          <Button
            label="Restore"
            aria-label={`Restore version ${number}`}
            icon={Undo2}
            onClick={() => props.onRestore(current)}
          />
        ) : null}
        {isDeleted(details) && !details.destroyed && latest.may.undelete ? (
          // Only undeleting the latest version changes what the secret's readers get.
          <Form submitLabel={isLatest ? "Restore" : "Undelete"} secondary action={apply("undelete")} />
        ) : null}
      </div>
      <div class="version-summary">
        <div>
          {formatDateTime(details.created_time)} · {describeWrite(details)}
        </div>
        {current ? <ChangedKeys current={current} previous={previous} /> : null}
      </div>
      {expanded && current && previous ? (
        <DiffTable
          title={`Changes since version ${previous.version}`}
          headers={[`Version ${previous.version}`, `Version ${number}`]}
          before={previous.data}
          after={current.data}
        />
      ) : null}
      {expanded ? (
        <div class="buttons">
          {isDeleted(details) ? (
            <span class="quiet">The values of this version cannot be read.</span>
          ) : (
            <Button label={`View version ${number}`} onClick={() => props.onView(number)} />
          )}
          {!details.destroyed && latest.may.destroy ? (
            <ConfirmButton
              label={`Destroy version ${number}`}
              question={`Destroy version ${number}? This cannot be undone.`}
              action={apply("destroy")}
              details={isLatest && <AffectedProjects paths={[kv.path + name]} action="delete" />}
            />
          ) : null}
        </div>
      ) : null}
    </li>
  );
}

/** Lists a secret's versions, newest first, with their authors and changes. */
export function VersionHistory(props: Props): JSX.Element | null {
  const [pages, setPages] = useState(1);
  const { kv, name, latest } = props;
  const query = useQuery(async () => {
    const count = pages * PAGE_SIZE;
    return { latest, count, ...(await readVersions({ kv, name, latest }, count)) };
  }, [kv, name, latest, pages]);
  // The rows stay while older ones load.
  const value = query.value ?? (isSameValue(query.previous?.latest, latest) ? query.previous : undefined);
  const versions = newestFirst(props.latest);
  if (!versions.length) return null;
  return (
    <QueryResult query={{ ...query, value }}>
      {({ count, read, error }) => (
        <section class="history" aria-label="Versions">
          <ErrorMessage error={error} />
          <ul class="list versions">
            {versions.slice(0, count).map(([number, details]) => (
              <VersionRow key={number} {...props} number={number} details={details} read={read} />
            ))}
          </ul>
          {versions.length > count ? (
            <p>
              <Button label="Show older versions" onClick={() => setPages(pages + 1)} />
            </p>
          ) : null}
        </section>
      )}
    </QueryResult>
  );
}
