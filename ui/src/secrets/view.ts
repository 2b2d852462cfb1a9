import { KeyRound } from "lucide-preact";
import { APPROVE_ROUTE } from "../approvals/approval-notice";
import { lazy } from "../components/lazy";
import type { View } from "../view";
import { DeletedSecretsPage } from "./deleted";
import { KvMountsPage } from "./mounts";
import { SecretBrowser } from "./secret-browser";
import "./secrets.css";

export const secretsView: View = {
  name: "secrets",
  title: "Secrets",
  icon: KeyRound,
  group: "",
  page: KvMountsPage,
  subpage: SecretBrowser,
  keepSubpageMounted: true,
  extraRoutes: {
    deleted: DeletedSecretsPage,
    [APPROVE_ROUTE]: lazy(async () => (await import("../approvals/approve")).ApprovalPage),
  },
};
