import { TriangleAlert } from "lucide-preact";
import type { JSX } from "preact";
import { get } from "../api";
import { readIfAllowed } from "../cluster/server-state";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { errorText } from "../error-text";
import { formatDateTime, pluralize, withLocalTimes } from "../format";
import { routeHref } from "../router";
import { serverText, verbatim } from "../translation";
import { DismissProblemForm } from "./dismiss-problem";
import type { SealStatus } from "./seal-status";

/** An entry in the response of `sys/problems`. */
export interface Problem {
  kind: string;
  title: string;
  subject: string;
  cause: string;
  since?: string;
  advice: string;
  /** The API path whose deletion dismisses the problem. A problem without one stays until its cause is gone. */
  dismiss_path?: string;
}

const LOAD_FAILURE = "load_failure";
const LOST_WRITES_PATH = "sys/storage/lost-writes";

const notice = (title: string, cause: string, advice: string): Problem => ({
  kind: "",
  title,
  subject: "",
  cause,
  advice,
});

const loadFailure = (error: Error): Problem[] => [
  {
    ...notice("The server's problems could not be loaded", errorText(error), "Reload the page to try again."),
    kind: LOAD_FAILURE,
  },
];

/** Null if the user may not read the list. */
async function readList(path: string): Promise<Problem[] | null> {
  const listing = await readIfAllowed<{ problems: Problem[]; total: number }>(path);
  if (!listing) return null;
  const omitted = listing.total - listing.problems.length;
  if (!omitted) return listing.problems;
  const title = `${pluralize(omitted, "more problem is", "more problems are")} not shown`;
  return [
    ...listing.problems,
    notice(title, "The server lists only some of each kind.", "Resolve these to see the others."),
  ];
}

async function readProblems(): Promise<Problem[]> {
  const [status, leader] = await Promise.all([
    get<SealStatus>("sys/seal-status"),
    readIfAllowed<{ is_self?: boolean; leader_address?: string }>("sys/leader"),
  ]);
  const [own, active] = await Promise.all([
    status.problem_count ? readList("sys/problems") : [],
    leader?.leader_address && !leader.is_self ? readList("sys/problems/active-node").catch(loadFailure) : [],
  ]);
  const hidden = notice(
    "The server needs attention",
    "Only an administrator can see the details.",
    "Please tell your administrator.",
  );
  const ofActiveNode = (problem: Problem): Problem => ({
    ...problem,
    title: `${problem.title} (active node)`,
    // Each node has its own record of lost writes, and the request would clear that of this node.
    dismiss_path: problem.dismiss_path === LOST_WRITES_PATH ? undefined : problem.dismiss_path,
  });
  return [...(own ?? [hidden]), ...(active ?? []).map(ofActiveNode)];
}

/** Read the problems of this node and of the active node. A user who may not see them only learns that there are some. */
export const loadProblems = (): Promise<Problem[]> => readProblems().catch(loadFailure);

export function ProblemCards({ problems }: { problems: Problem[] }): JSX.Element {
  return (
    <div class="server-problems">
      {problems.map(({ kind, title, subject, cause, since, advice, dismiss_path: path }) => (
        <Card key={title + subject} title={title} icon={TriangleAlert}>
          <p>{[verbatim(subject), since && `since ${formatDateTime(since)}`].filter(Boolean).join(", ")}</p>
          <p role={kind === LOAD_FAILURE ? "alert" : undefined}>{serverText(withLocalTimes(cause))}</p>
          <p>
            {kind === "secret_expiry" ? (
              <b>
                <a href={routeHref("secrets", subject)}>Open the secret</a> to replace it, and set its new date under
                Notes and expiry.
              </b>
            ) : (
              <b>{advice.split("`").map((text, index) => (index % 2 ? <code key={index}>{text}</code> : text))}</b>
            )}
          </p>
          {path ? (
            <DialogButton label="Dismiss" heading={title}>
              {(close) => <DismissProblemForm kind={kind} path={path} onClose={close} />}
            </DialogButton>
          ) : null}
        </Card>
      ))}
    </div>
  );
}
