import { KeyRound } from "lucide-preact";
import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { post } from "../api";
import { fetchAclRules, fetchCapabilities, notifyPermissionsChanged } from "../capabilities";
import { EmptyState } from "../components/empty-state";
import { Form } from "../components/form";
import { usePolling, useQuery } from "../components/use-query";
import { sysMountPath } from "../engines/mounts";
import { OtherNamespaceButtons } from "../namespace-picker";
import { navigate } from "../router";

const POLL_INTERVAL_SECONDS = 10;

/** Tells the user that they have no access here. Polls their ACL rules, and reloads all queries when those change. */
export function NoAccess(): JSX.Element {
  const rules = useQuery(fetchAclRules, []);
  const previousRules = useRef("");
  usePolling(rules.reload, POLL_INTERVAL_SECONDS); // users often wait here while an administrator grants access
  useEffect(() => {
    const currentRules = JSON.stringify(rules.value ?? []);
    if (previousRules.current && currentRules !== previousRules.current) notifyPermissionsChanged();
    previousRules.current = rules.value ? currentRules : "";
  }, [rules.value]);
  return (
    <EmptyState
      icon={KeyRound}
      title="Nothing has been shared with you here yet"
      text="Ask an administrator for the passwords or applications that you need."
    >
      <OtherNamespaceButtons />
    </EmptyState>
  );
}

const DEFAULT_MOUNT = "secret/";
const DEFAULT_MOUNT_API_PATH = sysMountPath("secret", DEFAULT_MOUNT);

/** Renders the empty state without any accessible KV mount. Administrators get a button that enables one. */
export function NoKvMount(): JSX.Element | null {
  const may = useQuery(() => fetchCapabilities(DEFAULT_MOUNT_API_PATH), []).value;
  const create = async (): Promise<void> => {
    await post(DEFAULT_MOUNT_API_PATH, { type: "kv", options: { version: "2" } });
    navigate("secrets", DEFAULT_MOUNT);
  };
  if (!may) return null;
  if (!may(DEFAULT_MOUNT_API_PATH, "update")) return <NoAccess />;
  return (
    <EmptyState
      icon={KeyRound}
      title="No KV secrets engine is enabled"
      text="A KV secrets engine stores your secrets and their previous versions."
    >
      <Form submitLabel="Enable KV secrets engine" action={create} />
      <OtherNamespaceButtons />
    </EmptyState>
  );
}
