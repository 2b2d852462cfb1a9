// The definition of a top-level view: its routes and its menu entry. `views.ts` lists all views.

import type { LucideIcon } from "lucide-preact";
import type { FunctionComponent } from "preact";
import type { CapabilityCheck } from "./capabilities";
import type { Mount } from "./engines/mounts";

/** The sections of the menu, in order. */
export const MENU_GROUPS = ["", "Access", "Server"] as const;

export interface View {
  /** The route name: `#/name`, or `#/name/path` for the subpage. */
  name: string;
  title: string;
  icon: LucideIcon;
  group: (typeof MENU_GROUPS)[number];
  page: FunctionComponent;
  /** The component for a login listener. Without one, the view is not available there. */
  loginListenerPage?: FunctionComponent;
  /** The component for `#/name/path`. */
  subpage?: FunctionComponent<{ path: string }>;
  /** Whether `subpage` stays mounted when the path changes, instead of being remounted. */
  keepSubpageMounted?: boolean;
  /** Other route names that belong to this view, such as `group` for People. */
  extraRoutes?: Record<string, FunctionComponent<{ path: string }>>;
  /** The API paths whose capabilities `isVisible` checks. */
  capabilityPaths?: string[];
  /** Whether the menu lists the view for this token. By default it does. */
  isVisible?: (may: CapabilityCheck, mounts: Mount[]) => boolean;
}
