import { TriangleAlert } from "lucide-preact";
import type { JSX } from "preact";
import { get } from "../api";
import { Card } from "../components/card";
import { formatDateTime } from "../format";
import { serverText, verbatim } from "../translation";
import type { SealStatus } from "./seal-status";

/** An entry in the response of `sys/problems`. */
export interface Problem {
  kind: string;
  title: string;
  subject: string;
  cause: string;
  since?: string;
  advice: string;
}

const readList = (path: string): Promise<Problem[] | null> =>
  get<{ problems: Problem[] }>(path).then(
    ({ problems }) => problems,
    () => null,
  );

/** Read the problems of this node and of the active node. A user who may not see them only learns that there are some. */
export async function loadProblems(): Promise<Problem[]> {
  const [status, leader] = await Promise.all([
    get<SealStatus>("sys/seal-status"),
    get<{ is_self?: boolean; leader_address?: string }>("sys/leader").catch(() => null),
  ]);
  const [own, active] = await Promise.all([
    status.problem_count ? readList("sys/problems") : [],
    leader?.leader_address && !leader.is_self ? readList("sys/problems/active-node") : [],
  ]);
  const hidden = {
    kind: "",
    title: "The server needs attention",
    subject: "",
    cause: "Only an administrator can see the details.",
    advice: "Please tell your administrator.",
  };
  return [...(own ?? [hidden]), ...(active ?? []).map((item) => ({ ...item, title: `${item.title} (active node)` }))];
}

export function ProblemCards({ problems }: { problems: Problem[] }): JSX.Element {
  return (
    <div class="server-problems">
      {problems.map(({ title, subject, cause, since, advice }) => (
        <Card key={title + subject} title={title} icon={TriangleAlert}>
          <p>{[verbatim(subject), since && `since ${formatDateTime(since)}`].filter(Boolean).join(", ")}</p>
          <p>{serverText(cause)}</p>
          <p>
            <b>{advice.split("`").map((text, index) => (index % 2 ? <code key={index}>{text}</code> : text))}</b>
          </p>
        </Card>
      ))}
    </div>
  );
}
