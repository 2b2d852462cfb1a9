import type { JSX } from "preact";
import { PageTitle } from "../components/page-title";
import { DisabledMountList } from "./disabled-list";
import { MountTable } from "./mount-table";

/** Lists the secrets engines, auth methods and disabled mounts. */
export function EnginesPage(): JSX.Element {
  return (
    <>
      <PageTitle
        text="Engines and logins"
        description="What this server stores or creates, and how people and programs log in."
      />
      <MountTable kind="secret" />
      <MountTable kind="auth" />
      <DisabledMountList />
    </>
  );
}
