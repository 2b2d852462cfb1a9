import { ArrowRight } from "lucide-preact";
import type { JSX } from "preact";
import { Button } from "./components/button";
import { Collapsible } from "./components/collapsible";
import { useQuery } from "./components/use-query";
import { listNamespaces } from "./namespaces";
import { abandonUnsavedChanges, confirmDiscarding, routeHref } from "./router";
import { session } from "./session";

const namespaceLabel = (namespace: string): string => namespace || "root";

/** Switch the session to a namespace, after confirmation if there are unsaved changes. */
function switchNamespace(namespace: string): void {
  if (!confirmDiscarding()) return;
  abandonUnsavedChanges();
  session.setNextNamespace(namespace);
  // Only a reload stops everything that belongs to the old namespace, such as a running import or an Undo button.
  history.pushState(null, "", routeHref("start"));
  location.reload();
}

const currentNamespace = (): string => session.namespace.replace(/\/$/, "");

/**
 * Renders the namespace switcher if the token can use several namespaces. It uses buttons because in a select element
 * the arrow keys would navigate immediately.
 */
export function NamespacePicker(): JSX.Element | null {
  const available = useQuery(listNamespaces, []).value ?? [];
  return available.length > 1 ? (
    <div class="field">
      <Collapsible label={`Namespace ${namespaceLabel(currentNamespace())}`}>
        <div class="buttons">
          <OtherNamespaceButtons />
        </div>
      </Collapsible>
    </div>
  ) : null;
}

/** Renders a button that switches to each of the token's other namespaces. */
export function OtherNamespaceButtons(): JSX.Element {
  const others = (useQuery(listNamespaces, []).value ?? []).filter((namespace) => namespace !== currentNamespace());
  return (
    <>
      {others.map((namespace) => (
        <Button
          key={namespace}
          label={`Switch to ${namespaceLabel(namespace)}`}
          icon={ArrowRight}
          onClick={() => switchNamespace(namespace)}
        />
      ))}
    </>
  );
}
