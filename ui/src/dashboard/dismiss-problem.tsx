import type { JSX } from "preact";
import { encodePath, get, remove } from "../api";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";

const CONSEQUENCES: Record<string, string> = {
  restore: "This dismisses all problems that name what a restore has undone. Repeat the changes that you need first.",
  storage_outdated: "This keeps the current data, and lets the schedules delete the newer snapshot in time.",
  ca_trust: "This deletes the CA's earlier certificate. Install the new one on each device first.",
  issued_certificate_expiry: "You will not be reminded of this certificate again. It still expires.",
  secret_expiry: "You will not be reminded of this secret again, unless its expiry date changes.",
};

interface Props {
  kind: string;
  /** The problem's `dismiss_path`. */
  path: string;
  onClose: () => void;
}

/** Asks before it dismisses a problem for all users. */
export function DismissProblemForm({ kind, path, onClose }: Props): JSX.Element {
  const dismiss = async (query = ""): Promise<void> => {
    await remove(encodePath(path) + query);
    onClose();
  };
  if (kind === "abandoned_credentials") return <AbandonedCredentials path={path} dismiss={dismiss} onClose={onClose} />;
  return (
    <Form action={() => dismiss()} submitLabel="Dismiss the problem" danger onCancel={onClose}>
      <p>{CONSEQUENCES[kind] ?? "Dismissing the problem does not fix its cause. Follow its advice first."}</p>
    </Form>
  );
}

interface AbandonedList {
  credentials: { name: string; lease_id: string }[];
  checksum: string;
}

/** Shows the credentials that will be forgotten. The checksum makes the server keep any that were added meanwhile. */
function AbandonedCredentials({
  path,
  dismiss,
  onClose,
}: Pick<Props, "path" | "onClose"> & { dismiss: (query: string) => Promise<void> }): JSX.Element {
  const query = useQuery(() => get<AbandonedList>(path), [path]);
  return (
    <QueryResult query={query}>
      {({ credentials, checksum }) => (
        <Form
          action={() => dismiss(`?checksum=${checksum}`)}
          submitLabel="Dismiss the problem"
          danger
          onCancel={onClose}
        >
          <p>
            Remove these credentials from the other system first. Dismissing deletes this list, and revokes nothing.
          </p>
          <SearchableList
            label="Search credentials"
            items={credentials}
            textOf={({ name, lease_id }) => `${name} ${lease_id}`}
          >
            {(matches) => (
              <ul>
                {matches.map(({ name, lease_id }) => (
                  <li key={lease_id}>
                    <code>{name ? `${name} (${lease_id})` : lease_id}</code>
                  </li>
                ))}
              </ul>
            )}
          </SearchableList>
        </Form>
      )}
    </QueryResult>
  );
}
