import { Users } from "lucide-preact";
import type { View } from "../view";
import { EntityPage } from "./entity";
import { GroupPage } from "./group";
import { PeoplePage } from "./people";

export const peopleView: View = {
  name: "people",
  title: "Users",
  icon: Users,
  group: "Access",
  page: PeoplePage,
  extraRoutes: { entity: EntityPage, group: GroupPage },
  capabilityPaths: ["identity/entity/id"],
  isVisible: (may) => may("identity/entity/id", "list"),
};
