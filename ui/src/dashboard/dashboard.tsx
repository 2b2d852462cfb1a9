import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { MACHINES_PATH } from "../machines/machines-api";
import { AddSecretButton } from "../secrets/add-secret";
import { listKvMounts, toKvMount } from "../secrets/kv";
import { SecretSearch } from "../secrets/search";
import { ApplicationTiles, listOwnApplications } from "./application-tiles";
import "./dashboard.css";
import { ExpiringTokenCard } from "./expiring-token";
import { FavouritesCard } from "./favourites";
import { fetchFirstSteps, FirstStepsCard } from "./first-steps";
import { HealthCard } from "./health";
import { loadProblems, ProblemCards } from "./problems";
import { HeldProjectsCard, loadHeldProjects } from "./projects";
import { RecentSecretsCard } from "./recent-secrets";

const POLICY_PATH = "sys/policies/acl/new";

/** Besides administrators, a user who may read one of these paths sees the server's health. */
const OPERATOR_PATHS = [
  "sys/applied/status",
  "sys/audit",
  "sys/problems",
  "sys/storage/raft/autopilot/state",
  "sys/storage/raft/snapshot-auto/status/daily",
  "sys/storage/verify",
];

/** Renders the start page: the user's applications and secrets and, for operators, the state of the server. */
export function DashboardPage(): JSX.Element {
  const query = useQuery(async () => {
    const [mounts, applications, may] = await Promise.all([
      listKvMounts(),
      listOwnApplications(),
      fetchCapabilities(POLICY_PATH, MACHINES_PATH, ...OPERATOR_PATHS),
    ]);
    const isAdministrator = may(POLICY_PATH, "update");
    const isOperator = isAdministrator || OPERATOR_PATHS.some((path) => may(path, "read"));
    // These are loaded here, because their cards would otherwise push the page down just as the user clicks.
    const [steps, problems, projects] = await Promise.all([
      isAdministrator ? fetchFirstSteps() : [],
      isOperator ? loadProblems() : [],
      may(MACHINES_PATH, "read") ? loadHeldProjects() : [],
    ]);
    return { kvs: mounts.map(toKvMount), steps, problems, projects, applications, isAdministrator, isOperator };
  }, []);
  const mountsKey = query.value?.kvs.map(({ path }) => path).join(); // remounts the children for a new mount
  return (
    <>
      <PageTitle text="Dashboard">
        {query.value ? <AddSecretButton key={mountsKey} kvs={query.value.kvs} primary /> : null}
      </PageTitle>
      <QueryResult query={query}>
        {({ kvs, steps, problems, projects, applications, isAdministrator, isOperator }) => {
          const content = (
            <>
              <ProblemCards problems={problems} />
              <HeldProjectsCard projects={projects} />
              <FirstStepsCard steps={steps} onSkipped={query.reload} />
              <ApplicationTiles applications={applications} />
              <FavouritesCard kvs={kvs} />
              <div class="cards dashboard">
                <RecentSecretsCard
                  kvs={kvs}
                  isShared={!isAdministrator}
                  hideIfEmpty={!isAdministrator && Array.isArray(applications) && applications.length > 0}
                />
                <ExpiringTokenCard />
                {isOperator ? <HealthCard problems={problems} projects={projects} /> : null}
              </div>
            </>
          );
          return kvs.length ? (
            <SecretSearch key={mountsKey} placeholder="Search all secrets">
              {content}
            </SecretSearch>
          ) : (
            content
          );
        }}
      </QueryResult>
    </>
  );
}
