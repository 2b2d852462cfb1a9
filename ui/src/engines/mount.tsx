import type { JSX } from "preact";
import { encodePath, get, nullIfDenied, nullOnStatus, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Breadcrumbs } from "../components/breadcrumbs";
import { ConfirmButton } from "../components/confirm-button";
import { lazy } from "../components/lazy";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { showToast } from "../components/toast";
import { describeRetention } from "../format";
import { UserpassUsers } from "../identity/userpass-users";
import { leaveDeletedObject, routeHref } from "../router";
import { listDisabledMounts, mayRestoreMounts, restoreMount } from "./disabled-mounts";
import { fetchMountForPath, type Mount, type MountKind, sysMountPath } from "./mounts";
import { type TuneConfig, TuneForm } from "./tuning";

const EngineConfig = lazy(async () => (await import("../engine-config/engine-config")).EngineConfig);

/** Engine types that have a dedicated view. */
const ROUTE_BY_ENGINE_TYPE: Record<string, string> = {
  kv: "secrets",
  generic: "secrets",
  transit: "encryption",
  pki: "certificates",
};

const findMount = (kind: MountKind, path: string): Promise<Mount | null> =>
  nullOnStatus(fetchMountForPath(kind === "auth" ? `auth/${path}` : path), 403, 404);

/** Renders a mount's contents, tuning and Disable button. `path` is `secret/` or `auth/` followed by the mount path. */
export function MountPage({ path }: { path: string }): JSX.Element {
  const kind: MountKind = path.startsWith("auth/") ? "auth" : "secret";
  const mountPath = path.slice(kind.length + 1);
  const sysPath = sysMountPath(kind, mountPath);
  const query = useQuery(async () => {
    const mount = await findMount(kind, mountPath);
    if (mount?.path !== mountPath)
      throw new Error("This mount does not exist, or you do not have permission to use it.");
    const may = await fetchCapabilities(sysPath, `${sysPath}/tune`);
    const sudo = kind === "auth" ? ["sudo"] : [];
    return {
      mount,
      tuneConfig: await nullIfDenied(get<TuneConfig>(`${encodePath(sysPath)}/tune`)),
      mayRestore: Boolean(mount.keep_deleted_for) && (await mayRestoreMounts()),
      mayTune: may(`${sysPath}/tune`, "update", ...sudo),
      mayDisable: may(sysPath, "delete", ...sudo),
    };
  }, [kind, mountPath, sysPath]);
  const disable = async (): Promise<void> => {
    if ((await findMount(kind, mountPath))?.accessor !== query.value?.mount.accessor)
      throw new Error("This mount has been disabled, moved or replaced meanwhile. Reload the page.");
    await remove(encodePath(sysPath));
    // The mount is disabled by now, so a failure must only take away the Undo button.
    const [latest] = query.value?.mayRestore ? await listDisabledMounts().catch(() => []) : [];
    showToast(
      `${mountPath} disabled.`,
      latest?.kind === kind && latest.path === mountPath ? () => restoreMount(latest) : undefined,
    );
    leaveDeletedObject("engines");
  };
  return (
    <>
      <Breadcrumbs links={[["#/engines", "Secrets engines and auth methods"]]} />
      <PageTitle text={mountPath} />
      <QueryResult query={query}>
        {({ mount, tuneConfig, mayTune, mayDisable, mayRestore }) => {
          const dedicatedRoute = ROUTE_BY_ENGINE_TYPE[mount.type];
          return (
            <>
              <p>
                {kind === "auth" ? "Auth method" : "Secrets engine"} of type {mount.type}.{" "}
                {dedicatedRoute ? (
                  <a href={dedicatedRoute === "secrets" ? routeHref("secrets", mountPath) : routeHref(dedicatedRoute)}>
                    View contents
                  </a>
                ) : null}
              </p>
              {kind === "auth" && mount.type === "userpass" ? (
                <UserpassUsers mount={mountPath} />
              ) : dedicatedRoute ? null : (
                <EngineConfig mount={kind === "auth" ? `auth/${mountPath}` : mountPath} />
              )}
              {tuneConfig && mayTune ? (
                <TuneForm path={`${encodePath(sysPath)}/tune`} config={tuneConfig} kind={kind} type={mount.type} />
              ) : null}
              {mayDisable ? (
                <ConfirmButton
                  label="Disable"
                  action={disable}
                  question={`Disable ${mountPath} and remove all its data? Its ${kind === "auth" ? "tokens" : "leases"} will be revoked. ${describeRetention(mount.keep_deleted_for, mayRestore)}`}
                />
              ) : null}
            </>
          );
        }}
      </QueryResult>
    </>
  );
}
