// All views, in menu order. The first is the default. Register a new view here.

import { accountView } from "./account/view";
import { applicationsView } from "./applications/view";
import { clusterView } from "./cluster/view";
import { dashboardView } from "./dashboard/view";
import { enginesView } from "./engines/view";
import { guidesView } from "./guides/view";
import { peopleView } from "./identity/view";
import { importView } from "./import/view";
import { machinesView } from "./machines/view";
import { auditView, sealView, snapshotsView } from "./operations/views";
import { certificatesView } from "./pki/view";
import { policiesView } from "./policies/view";
import { secretsView } from "./secrets/view";
import { shareView } from "./share/view";
import { tokensView } from "./tokens/view";
import { transitView } from "./transit/view";
import type { View } from "./view";

export const VIEWS: View[] = [
  dashboardView,
  secretsView,
  importView,
  shareView,
  certificatesView,
  transitView,
  guidesView,
  machinesView,
  peopleView,
  applicationsView,
  policiesView,
  tokensView,
  enginesView,
  snapshotsView,
  auditView,
  clusterView,
  sealView,
  accountView,
];
