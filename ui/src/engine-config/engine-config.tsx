import { Settings2 } from "lucide-preact";
import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { DialogButton } from "../components/dialog-button";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { ActionForm } from "./action-form";
import { CollectionSection } from "./collection";
import { ConfigEditor } from "./config-editor";
import { fetchEngineSchema } from "./openapi";
import "./engine-config.css";

/** Renders a generic UI for a secrets engine or auth method from its OpenAPI document. `mount` is its API path. */
export function EngineConfig({ mount }: { mount: string }): JSX.Element {
  const query = useQuery(async () => {
    const { configs, actions, collections } = await fetchEngineSchema(mount);
    const may = await fetchCapabilities(...[...configs, ...actions].map(({ path }) => mount + path));
    const isWritable = ({ path }: { path: string }): boolean => may(mount + path, "update");
    return { configs: configs.filter(isWritable), actions: actions.filter(isWritable), collections };
  }, [mount]);
  return (
    <QueryResult query={query}>
      {({ configs, actions, collections }) => (
        <>
          {configs.length ? (
            <section>
              <h2>Configuration</h2>
              <ul class="list">
                {configs.map((config) => (
                  <ListItem
                    key={config.path}
                    isTranslatable
                    icon={Settings2}
                    name={config.label}
                    subtitle={config.summary}
                  >
                    <DialogButton label="Configure" heading={config.label}>
                      {(close) => <ConfigEditor config={config} path={mount + config.path} name="" onClose={close} />}
                    </DialogButton>
                  </ListItem>
                ))}
                {actions.map((action) => (
                  <ListItem
                    key={action.path}
                    isTranslatable
                    icon={Settings2}
                    name={action.label}
                    subtitle={action.summary}
                  >
                    <DialogButton label={action.label}>
                      {(close) => <ActionForm mount={mount} action={action} onClose={close} />}
                    </DialogButton>
                  </ListItem>
                ))}
              </ul>
            </section>
          ) : null}
          {collections.map((collection) => (
            <CollectionSection key={collection.folder} mount={mount} collection={collection} />
          ))}
        </>
      )}
    </QueryResult>
  );
}
