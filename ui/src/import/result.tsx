import type { JSX } from "preact";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { ErrorMessage } from "../components/error-message";
import { SearchableList } from "../components/searchable-list";
import { routeHref } from "../router";
import { verbatim } from "../translation";
import type { SkippedItem } from "./item";
import { SkippedList } from "./skipped-list";
import type { ImportOutcome } from "./write";

interface Props {
  mount: string;
  outcome: ImportOutcome;
  /** Such as "12 entries". */
  entryCountText: string;

  skipped: SkippedItem[];
  /** Whether a service may still read the file. */
  mayBeInUse: boolean;
  onRestart: () => void;
}

/** Reports which secrets were written, already existed, failed or were skipped. */
export function ImportResult({
  mount,
  outcome: { written, renamed, alreadyExisted, unreadable, cancelled, failed },
  entryCountText,
  skipped,
  mayBeInUse,
  onRestart,
}: Props): JSX.Element {
  const isComplete = ![failed, unreadable, cancelled, skipped].some((entries) => entries.length);
  return (
    <Card title={written.length === 1 ? "1 secret imported" : `${written.length} secrets imported`}>
      <p>The file has {entryCountText}.</p>
      <p>
        <strong>Delete the file {mayBeInUse || !isComplete ? "once you no longer need it" : "now"}</strong>, because it
        contains your passwords in plain text.
      </p>
      {failed.length ? (
        <>
          <h3>Failed: {failed.length}</h3>
          <ErrorMessage error={failed[0]?.[1] ?? null} />
          <PathList paths={failed.map(([path]) => path)} mount={mount} />
          <p>You can import the same file again. Only the missing secrets will be written.</p>
        </>
      ) : null}
      {cancelled.length ? (
        <>
          <h3>Not imported because you cancelled: {cancelled.length}</h3>
          <p>To continue, import the same file again.</p>
        </>
      ) : null}
      {unreadable.length ? (
        <>
          <h3>Not imported because the name is taken: {unreadable.length}</h3>
          <p>You cannot read these secrets, so they may have other values. Import the file into another folder.</p>
          <PathList paths={unreadable} mount={mount} />
        </>
      ) : null}
      {renamed.length ? (
        <>
          <h3>Numbered because another secret has the name: {renamed.length}</h3>
          <PathList paths={renamed} mount={mount} />
        </>
      ) : null}
      {alreadyExisted.length ? (
        <>
          <h3>Skipped because they already exist: {alreadyExisted.length}</h3>
          <PathList paths={alreadyExisted} mount={mount} />
        </>
      ) : null}
      <SkippedList skipped={skipped} />
      <div class="buttons">
        <a class="button main" href={routeHref("secrets", mount)}>
          View secrets
        </a>
        <Button label="Import another file" onClick={onRestart} />
      </div>
    </Card>
  );
}

function PathList({ paths, mount }: { paths: string[]; mount: string }): JSX.Element {
  return (
    <SearchableList items={paths} label="Search these secrets" textOf={(path) => path}>
      {(shown) => (
        <ul>
          {shown.map((path) => (
            <li key={path}>
              <a href={routeHref("secrets", mount + path)}>{verbatim(path)}</a>
            </li>
          ))}
        </ul>
      )}
    </SearchableList>
  );
}
