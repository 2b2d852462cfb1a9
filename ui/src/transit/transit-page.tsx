import { LockKeyhole } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, listKeys, nullOnClientError } from "../api";
import { EmptyState } from "../components/empty-state";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { Select } from "../components/select";
import { listMounts } from "../engines/mounts";
import { verbatim } from "../translation";
import { TransitKeyCard } from "./key-card";
import { NewKeyButton } from "./new-key";

/** Lets the user select a transit key and try its operations. */
export function TransitPage(): JSX.Element {
  const [selectedKey, setSelectedKey] = useState("");
  const query = useQuery(async () => {
    const paths = (await listMounts("secret", "transit")).map((mount) => mount.path);
    const keys = await Promise.all(
      paths.map(async (path) => {
        const names = await nullOnClientError(listKeys(`${encodePath(path)}keys`)); // some mounts may deny listing
        return (names ?? []).map((name) => [path, name] as const);
      }),
    );
    return { paths, keys: keys.flat() };
  }, []);
  return (
    <>
      <PageTitle
        text="Encryption"
        description="Encrypt, decrypt and sign data with transit keys, which stay on the server."
      >
        {query.value?.paths.map((path) => (
          <NewKeyButton key={path} mount={path} onCreated={query.reload} />
        ))}
      </PageTitle>
      <QueryResult query={query}>
        {({ keys }) => {
          const [mount, name] = keys.find((mountAndName) => mountAndName.join("") === selectedKey) ?? keys[0] ?? [];
          return (
            <>
              {mount && name ? (
                <>
                  <Select
                    label="Key"
                    value={mount + name}
                    onValueChange={setSelectedKey}
                    options={keys.map((mountAndName) => [mountAndName.join(""), verbatim(mountAndName.join(""))])}
                  />
                  <TransitKeyCard key={mount + name} mount={mount} name={name} />
                </>
              ) : (
                <EmptyState icon={LockKeyhole} title="No transit keys are available to you" />
              )}
            </>
          );
        }}
      </QueryResult>
    </>
  );
}
