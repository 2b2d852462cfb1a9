import { ChevronRight, Folder as FolderIcon, ListChecks, Trash2, X } from "lucide-preact";
import type { JSX } from "preact";
import { useMemo, useRef, useState } from "preact/hooks";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Breadcrumbs } from "../components/breadcrumbs";
import { Button } from "../components/button";
import { Collapsible } from "../components/collapsible";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { VirtualList } from "../components/virtual-list";
import { GrantAccessButton } from "../identity/grant-access";
import { routeHref } from "../router";
import { verbatim } from "../translation";
import { listFolder } from "./accessible-paths";
import { AddSecretButton, CANNOT_LIST_MESSAGE, NoSecrets } from "./add-secret";
import { CopySecretButton } from "./copy-secret";
import { DeleteSelectedButton } from "./delete-selected";
import type { KvMount } from "./kv";
import { MoveButton } from "./move";
import { SecretSearch } from "./search";
import { SecretNameForm } from "./secret-name";
import { useSecretSummaries } from "./secret-summaries";
import type { SeenSecret } from "./secrets-api";

interface Props {
  kv: KvMount;
  folder: string;
  /** The path of the open secret, relative to the mount. */
  current: string;
}

/** Return the breadcrumb links to a folder's ancestors. */
function folderBreadcrumbs(kv: KvMount, folder: string): [string, string][] {
  const folders = folder.split("/").slice(0, -2);
  return [
    ["#/secrets", "Secrets"],
    ...(folder ? [[routeHref("secrets", kv.path), verbatim(kv.path.slice(0, -1))] as [string, string]] : []),
    ...folders.map((name, depth): [string, string] => [
      routeHref("secrets", `${kv.path}${folders.slice(0, depth + 1).join("/")}/`),
      verbatim(name),
    ]),
  ];
}

/** Renders a folder's listing, with search and the actions on the folder. */
export function FolderPane({ kv, folder, current }: Props): JSX.Element {
  const query = useQuery(() => listFolder(kv, folder), [kv, folder]);
  const names = query.value?.names;
  const may = useQuery(async () => {
    const [deleted, deletedHere, restore, metadata, data] = [
      kv.apiPath("deleted", ""),
      kv.apiPath("deleted", folder),
      kv.apiPath("restore", `${folder}x`),
      kv.apiPath("metadata", `${folder}x`),
      kv.apiPath("data", `${folder}x`),
    ];
    const can = await fetchCapabilities(...new Set([deleted, deletedHere, restore, metadata, data]));
    return {
      deleteMetadata: can(metadata, "delete"),
      restoreAny: can(restore, "update") && can(data, "create"),
      remove: can(metadata, "delete") || can(data, "delete"),
      // A folder has its own link only for a user who cannot use that of the mount.
      restore: kv.retentionSeconds > 0 && can(deletedHere, "list") && !(folder && can(deleted, "list")),
      create: can(data, "create"),
      read: can(data, "read"),
    };
  }, [kv, folder]).value;
  const [selected, setSelected] = useState<string[] | null>(null);
  const [seen] = useState(() => new Map<string, SeenSecret | undefined>());
  const title = (folder || kv.path).split("/").at(-2) ?? "";
  return (
    <>
      <Breadcrumbs links={folderBreadcrumbs(kv, folder)} />
      <header class="pane-head">
        <h1>{verbatim(title)}</h1>
        {folder && names?.length && !query.value?.listError && may?.read ? (
          <MoveButton path={kv.path + folder} mayRemove={may.deleteMetadata} mayCreate={may.create} />
        ) : null}
        <GrantAccessButton kv={kv} path={folder} />
        {may?.restore ? (
          <a
            class="button bare icon-only"
            href={routeHref("deleted", kv.path + folder)}
            aria-label="Deleted secrets"
            title="Deleted secrets"
          >
            <Trash2 />
          </a>
        ) : null}
        {names?.some(isSecretName) && may?.remove ? (
          <Button
            label={selected ? "Cancel selection" : "Select multiple"}
            icon={selected ? X : ListChecks}
            iconOnly
            kind="bare"
            onClick={() => setSelected(selected ? null : [])}
          />
        ) : null}
        {names?.length || query.value?.listError ? <AddSecretButton kvs={[kv]} folder={folder} /> : null}
      </header>
      <QueryResult query={query}>
        {({ names, listError }) =>
          names.length ? (
            <SecretSearch
              folder={kv.path + folder}
              knownPaths={names.filter((name) => !name.endsWith("/")).map((name) => kv.path + folder + name)}
            >
              {selected ? (
                <DeleteSelectedButton
                  kv={kv}
                  names={selected.filter((name) => names.includes(name)).map((name) => folder + name)}
                  seen={seen}
                  mayDeleteMetadata={may?.deleteMetadata ?? false}
                  mayRestore={may?.restoreAny ?? false}
                  onDone={() => setSelected(null)}
                />
              ) : null}
              <FolderEntries
                kv={kv}
                folder={folder}
                names={names}
                current={current}
                selected={selected}
                onSelect={(name, isSelected, shown) => {
                  seen.set(folder + name, shown);
                  setSelected((previous) => [
                    ...(previous ?? []).filter((other) => other !== name),
                    ...(isSelected ? [name] : []),
                  ]);
                }}
              />
              {listError ? (
                <Collapsible label="Open a secret by name">
                  <p class="quiet">You cannot list this folder, so it may have more secrets than those above.</p>
                  <SecretNameForm locations={[{ kv, folder }]} submitLabel="Open" />
                </Collapsible>
              ) : null}
            </SecretSearch>
          ) : listError && may ? (
            <>
              <p>
                {may.read
                  ? "You can read secrets here, but not list them. Enter the name of a secret to open it."
                  : may.create
                    ? "You can create secrets here, but not read them. Enter a name for the new secret."
                    : CANNOT_LIST_MESSAGE}
              </p>
              <SecretNameForm locations={[{ kv, folder }]} submitLabel="Open" />
            </>
          ) : listError ? null : (
            <NoSecrets kvs={[kv]} folder={folder} isCreating={current !== folder} />
          )
        }
      </QueryResult>
    </>
  );
}

const { compare } = new Intl.Collator(undefined, { numeric: true });

const isSecretName = (name: string): boolean => !name.endsWith("/");

/** Order folders before secrets, and then by locale with numbers in numeric order. */
const compareFoldersFirst = (a: string, b: string): number =>
  Number(b.endsWith("/")) - Number(a.endsWith("/")) || compare(a, b);

interface FolderEntriesProps extends Props {
  names: string[];
  /** The selected names, or null outside selection mode. */
  selected: string[] | null;
  onSelect: (name: string, isSelected: boolean, shown?: SeenSecret) => void;
}

/** Read capability is checked for this many secrets. The rest are assumed to be readable. */
const MAX_CAPABILITY_CHECKS = 200;

/** Renders a folder's entries as a virtual list, with a copy button or a selection checkbox for each secret. */
function FolderEntries({ kv, folder, names, current, selected, onSelect }: FolderEntriesProps): JSX.Element {
  const readable = useQuery(async () => {
    const path = (name: string): string => kv.apiPath("data", folder + name);
    const checked = new Set(names.filter(isSecretName).slice(0, MAX_CAPABILITY_CHECKS));
    const may = await fetchCapabilities(...[...checked].map(path));
    return { has: (name: string) => !checked.has(name) || may(path(name), "read") };
  }, [kv, folder, names]).value;
  // On a phone, the open secret hides the list. When the secret closes, a new list starts at its row.
  const place = useRef({ name: "", isOpen: false, closeCount: 0 });
  if (current !== folder) place.current = { ...place.current, name: current.slice(folder.length), isOpen: true };
  else if (place.current.isOpen)
    place.current = { ...place.current, isOpen: false, closeCount: place.current.closeCount + 1 };
  const [summaryOf, loadSummaries] = useSecretSummaries(kv, folder, names);
  const sorted = useMemo(() => [...names].sort(compareFoldersFirst), [names]);
  return (
    <VirtualList
      key={place.current.closeCount}
      label="Secrets"
      items={sorted}
      initialIndex={sorted.indexOf(place.current.name)}
      onRangeRendered={(first, last) => loadSummaries(sorted.slice(first, last))}
    >
      {(name, attributes) => {
        const isFolder = !isSecretName(name);
        const summary = summaryOf(name);
        return (
          <ListItem
            {...attributes}
            icon={isFolder ? FolderIcon : undefined}
            name={isFolder ? name.slice(0, -1) : name}
            subtitle={isFolder ? "Folder" : summary.text}
            href={routeHref("secrets", kv.path + folder + name)}
            current={folder + name === current}
          >
            {isFolder ? <ChevronRight /> : null}
            {summary.deleted ? <Badge>deleted</Badge> : null}
            {isFolder ? null : selected ? (
              <input
                type="checkbox"
                aria-label={`Select ${verbatim(name)}`}
                checked={selected.includes(name)}
                onChange={(event) => onSelect(name, event.currentTarget.checked, summary.seen)}
              />
            ) : !summary.deleted && readable?.has(name) ? (
              <CopySecretButton kv={kv} name={folder + name} />
            ) : null}
          </ListItem>
        );
      }}
    </VirtualList>
  );
}
