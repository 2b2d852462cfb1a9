import { Pencil, Plus, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { encodePath, listKeys, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { ConfirmButton } from "../components/confirm-button";
import { DialogButton } from "../components/dialog-button";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { verbatim } from "../translation";
import { ActionForm } from "./action-form";
import { ConfigEditor } from "./config-editor";
import { ConnectionUsers } from "./connection-users";
import type { Collection as Described, EngineAction } from "./openapi";

const MAX_FOLDERS = 100;

/** List the keys under a path and its subfolders, visiting at most MAX_FOLDERS folders. */
async function listRecursively(basePath: string): Promise<{ names: string[]; isComplete: boolean }> {
  const names: string[] = [];
  const folders = [""];
  for (let count = 0; folders.length && count < MAX_FOLDERS; count++) {
    const folder = folders.shift() ?? "";
    for (const name of await listKeys(encodePath(basePath + (folder && `/${folder}`)))) {
      (name.endsWith("/") ? folders : names).push(folder + name);
    }
  }
  return { names, isComplete: !folders.length };
}

/** Lists one kind of an engine's items, such as roles, with their actions. Renders nothing if they cannot be listed. */
export function CollectionSection({ mount, collection }: { mount: string; collection: Described }): JSX.Element | null {
  const folder = mount + collection.folder;
  const query = useQuery(async () => {
    const path = (action: EngineAction): string => mount + action.path.replace("{}", "new");
    const may = await fetchCapabilities(folder, `${folder}/new`, ...collection.itemActions.map(path));
    if (!may(folder, "list")) return null;
    const { names: itemNames, isComplete } = await listRecursively(folder);
    const itemActions = collection.itemActions.filter((action) =>
      may(path(action), action.method === "GET" ? "read" : "update"),
    );
    return {
      itemNames,
      isComplete,
      itemActions,
      mayWrite: may(`${folder}/new`, "update"),
      mayDelete: may(`${folder}/new`, "delete"),
    };
  }, [mount, folder, collection.itemActions]);
  if (query.value === null) return null;
  return (
    <section>
      <div class="page-head">
        <h2>{collection.label}</h2>
        {query.value?.mayWrite ? (
          <DialogButton label="Add" aria-label={`Add to ${collection.label}`} heading={collection.label} icon={Plus}>
            {(close) => <ConfigEditor config={collection} path={folder} onClose={close} />}
          </DialogButton>
        ) : null}
      </div>
      <QueryResult query={query}>
        {(value) =>
          value?.itemNames.length ? (
            <SearchableList label={`Search ${collection.label}`} items={value.itemNames} textOf={(name) => name}>
              {(names) => (
                <ul class="list">
                  {names.map((name) => (
                    <ListItem key={name} name={name} class={value.itemActions.length > 1 ? "item many" : "item"}>
                      {value.itemActions.map((action) => (
                        <DialogButton
                          key={action.path}
                          label={action.label}
                          kind="bare"
                          heading={`${action.label}: ${verbatim(name)}`}
                        >
                          {(close) => <ActionForm mount={mount} name={name} action={action} onClose={close} />}
                        </DialogButton>
                      ))}
                      {value.mayWrite && collection.editable ? (
                        <DialogButton label={`Edit ${verbatim(name)}`} icon={Pencil} iconOnly kind="bare">
                          {(close) => (
                            <ConfigEditor config={collection} path={`${folder}/${name}`} name={name} onClose={close} />
                          )}
                        </DialogButton>
                      ) : null}
                      {value.mayDelete ? (
                        <ConfirmButton
                          label={`Delete ${verbatim(name)}`}
                          icon={Trash2}
                          question={`Delete ${verbatim(name)}? This cannot be undone.`}
                          details={
                            collection.settings.plugin_name ? <ConnectionUsers mount={mount} connection={name} /> : null
                          }
                          action={() => remove(encodePath(`${folder}/${name}`))}
                        />
                      ) : null}
                    </ListItem>
                  ))}
                </ul>
              )}
            </SearchableList>
          ) : (
            <p class="quiet">None yet.</p>
          )
        }
      </QueryResult>
      {query.value?.isComplete === false ? <p class="quiet">Only the first {MAX_FOLDERS} folders are listed.</p> : null}
    </section>
  );
}
