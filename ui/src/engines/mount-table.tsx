import { KeyRound, LogIn, Plus } from "lucide-preact";
import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { DialogButton } from "../components/dialog-button";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { routeHref } from "../router";
import { engineIcon, engineLabel } from "./engine-types";
import { listMounts, type MountKind } from "./mounts";
import { EnableMountForm } from "./new-mount";

/** Mounts that always exist and are not listed. */
const BUILT_IN_TYPES = /^(ns_)?(system|identity|cubbyhole|token)$/;

const TEXT_BY_KIND = {
  secret: { title: "Secrets engines", add: "Enable a secrets engine" },
  auth: { title: "Auth methods", add: "Enable an auth method" },
};

/** Lists the secrets engines or the auth methods, with a button to enable another. */
export function MountTable({ kind }: { kind: MountKind }): JSX.Element {
  const query = useQuery(async () => {
    const may = await fetchCapabilities("sys/mounts/new", "sys/auth/new");
    const mayEnable = kind === "auth" ? may("sys/auth/new", "update", "sudo") : may("sys/mounts/new", "update");
    return { mayEnable, mounts: (await listMounts(kind)).filter(({ type }) => !BUILT_IN_TYPES.test(type)) };
  }, [kind]);
  const { title, add } = TEXT_BY_KIND[kind];
  return (
    <section>
      <div class="page-head">
        <h2>{title}</h2>
        {query.value?.mayEnable ? (
          <DialogButton label={add} icon={Plus}>
            {(close) => <EnableMountForm kind={kind} onClose={close} />}
          </DialogButton>
        ) : null}
      </div>
      <QueryResult query={query}>
        {({ mounts }) =>
          mounts.length ? (
            <SearchableList
              label={`Search ${title.toLowerCase()}`}
              items={mounts}
              textOf={({ path, type, description }) => `${path} ${type} ${description}`}
            >
              {(matches) => (
                <ul class="list">
                  {matches.map(({ path, type, description }) => (
                    <ListItem
                      key={path}
                      icon={kind === "auth" ? LogIn : (engineIcon(type) ?? KeyRound)}
                      name={path}
                      subtitle={[kind === "auth" ? type : engineLabel(type), description].filter(Boolean).join(", ")}
                      href={routeHref("engines", kind, path)}
                    />
                  ))}
                </ul>
              )}
            </SearchableList>
          ) : (
            <p class="quiet">None yet.</p>
          )
        }
      </QueryResult>
    </section>
  );
}
