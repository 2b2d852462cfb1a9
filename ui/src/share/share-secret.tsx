import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Data } from "../api";
import { Breadcrumbs } from "../components/breadcrumbs";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { fetchMountForPath } from "../engines/mounts";
import { GrantAccessButton } from "../identity/grant-access";
import { routeHref } from "../router";
import { toKvMount } from "../secrets/kv";
import { CHANGED_MESSAGE, hasChanged, readSecretData, type Version } from "../secrets/secrets-api";
import { verbatim } from "../translation";
import { ShareLinkForm } from "./link-form";

/** Shares selected values of a stored secret through a one-time link. `path` includes the mount. */
export function ShareSecretPage({ path }: { path: string }): JSX.Element {
  const [excludedKeys, setExcludedKeys] = useState<string[]>([]);
  const query = useQuery(async () => {
    const kv = toKvMount(await fetchMountForPath(path));
    const { data } = await readSecretData(kv, path.slice(kv.path.length), 0);
    if (!kv.versioned) return { kv, data, version: 0, versions: {} };
    const metadata = data.metadata as Version & { version: number };
    return { kv, data: data.data as Data, version: metadata.version, versions: { [metadata.version]: metadata } };
  }, [path]);
  const kv = query.value?.kv;
  const name = path.split("/").pop() ?? "";
  return (
    <>
      <Breadcrumbs links={[[routeHref("secrets", path), verbatim(path)]]} />
      <PageTitle
        text={`Share ${verbatim(name)}`}
        description="The recipient of a link can view the secret once and does not need an account."
      >
        {kv ? <GrantAccessButton label="Share with a user or group" kv={kv} path={path.slice(kv.path.length)} /> : null}
      </PageTitle>
      <QueryResult query={query}>
        {({ kv, data, version, versions }) => (
          <Card title="One-time link">
            {version > 1 ? <p>The link has the values of the latest version, which is version {version}.</p> : null}
            <ShareLinkForm
              name={path}
              getContent={async () => {
                if (await hasChanged(kv, path.slice(kv.path.length), { data, latestVersion: version, versions })) {
                  query.reload();
                  throw new Error(CHANGED_MESSAGE);
                }
                const included = Object.entries(data).filter(([key]) => !excludedKeys.includes(key));
                if (!included.length) throw new Error("Select at least one value.");
                return Object.fromEntries(included);
              }}
            >
              {Object.keys(data).map((key) => (
                <Checkbox
                  key={key}
                  label={verbatim(key)}
                  checked={!excludedKeys.includes(key)}
                  onChange={(checked) =>
                    setExcludedKeys(
                      checked ? excludedKeys.filter((excluded) => excluded !== key) : [...excludedKeys, key],
                    )
                  }
                />
              ))}
            </ShareLinkForm>
            <p class="quiet">
              You can check and revoke your links later under <a href={routeHref("share")}>Sent links</a>.
            </p>
          </Card>
        )}
      </QueryResult>
    </>
  );
}
