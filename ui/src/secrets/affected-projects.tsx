import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { useQuery } from "../components/use-query";
import { listMachines, MACHINES_PATH } from "../machines/machines-api";
import { verbatim } from "../translation";

const MAX_NAMES_SHOWN = 20;
const CONSEQUENCES = {
  save: "Saving updates these projects, and may restart them:",
  delete: "After a deletion, these projects keep their files, but get no updates:",
  move: "After a move, these projects get no updates until you change the path in their caveau.toml:",
};

interface Props {
  /** Paths of secrets, including their mount. A folder's ends in a slash. */
  paths: string[];
  action: keyof typeof CONSEQUENCES;
}

async function projectsUsing(paths: string[]): Promise<string[]> {
  if (!(await fetchCapabilities(MACHINES_PATH))(MACHINES_PATH, "read")) return [];
  const isAffected = (secret: string): boolean =>
    paths.some((path) => (path.endsWith("/") ? secret.startsWith(path) : secret === path));
  const { machines } = await listMachines(paths.length === 1 && !paths[0]?.endsWith("/") ? { secret: paths[0] } : {});
  return machines.flatMap(({ name: machine, hosts }) =>
    hosts.flatMap(({ name: host, projects }) =>
      projects
        .filter(({ secrets }) => Object.keys(secrets).some(isAffected))
        .map(({ name }) => `${name} (${hosts.length > 1 ? host : machine})`),
    ),
  );
}

/** Names the projects of `caveau sync` that an action affects, as far as the user may see them. */
export function AffectedProjects({ paths, action }: Props): JSX.Element | null {
  const { value: names = [], error } = useQuery(() => projectsUsing(paths), [paths]);
  if (error) return <p class="quiet">The list of affected projects could not be loaded.</p>;
  const more = names.length > MAX_NAMES_SHOWN ? ` and ${names.length - MAX_NAMES_SHOWN} more` : "";
  return names.length ? (
    <p>
      {CONSEQUENCES[action]} {verbatim(names.slice(0, MAX_NAMES_SHOWN).join(", "))}
      {more}
    </p>
  ) : null;
}
