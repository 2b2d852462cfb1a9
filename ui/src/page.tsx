import type { JSX } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { setWindowTitle } from "./components/page-title";
import { atLoginListener, OnlyAtHome } from "./login-listener";
import type { View } from "./view";
import { VIEWS } from "./views";

const DEFAULT_VIEW = VIEWS[0] as View;

/** Find the view that owns a route's page name, falling back to the default view. */
export const findView = (page: string): View =>
  VIEWS.find((view) => view.name === page || Object.hasOwn(view.extraRoutes ?? {}, page)) ?? DEFAULT_VIEW;

/** Renders the view for a route, or its subpage if the route has a path. */
export function Page({ page, path }: { page: string; path: string }): JSX.Element {
  const view = findView(page);
  useLayoutEffect(() => setWindowTitle(view.title), [view.title, page, path]); // runs before `PageTitle` sets its own
  if (atLoginListener.value)
    return view.loginListenerPage ? <view.loginListenerPage key={view.name} /> : <OnlyAtHome />;
  const Subpage = view.extraRoutes?.[page] ?? view.subpage;
  return path && Subpage ? (
    <Subpage key={view.keepSubpageMounted && Subpage === view.subpage ? view.name : `${page}/${path}`} path={path} />
  ) : (
    <view.page key={view.name} />
  );
}
