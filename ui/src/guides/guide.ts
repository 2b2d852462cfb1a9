// The definition of a guide, which leads the user through one setup task. `guides.ts` lists all guides.

import type { LucideIcon } from "lucide-preact";
import type { FunctionComponent } from "preact";

/** The list of guides is `#/setup`, and a guide is `#/setup/NAME`. */
export const GUIDES_ROUTE = "setup";

export interface Guide {
  /** The last segment of the guide's route. */
  name: string;
  title: string;
  /** One sentence that says what the user ends up with. */
  description: string;
  icon: LucideIcon;
  /** The guide's content below the title, usually wrapped in `lazy`, or the route name of a view that has the guide. */
  page: FunctionComponent | string;
  /** The guide is listed if the token has the `update` capability on this API path. */
  capabilityPath: string;
}
