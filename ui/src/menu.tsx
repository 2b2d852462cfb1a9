import { LogOut, Menu as MenuIcon, Moon, Sun } from "lucide-preact";
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { fetchCurrentUser } from "./account/current-user";
import { ACCOUNT_ROUTE } from "./account/view";
import { nullIfDenied } from "./api";
import { fetchCapabilities } from "./capabilities";
import { Brand } from "./components/brand";
import { Button } from "./components/button";
import { useQuery } from "./components/use-query";
import { endSessionIfTokenInvalid } from "./denials";
import { listMounts } from "./engines/mounts";
import { logOut } from "./login/log-out";
import { atLoginListener } from "./login-listener";
import { NamespacePicker } from "./namespace-picker";
import { findView } from "./page";
import { focusContent, routeHref } from "./router";
import { session } from "./session";
import { isDark, toggleTheme } from "./theme";
import { verbatim } from "./translation";
import { MENU_GROUPS, type View } from "./view";
import { VIEWS } from "./views";

/** The number of links in the mobile navigation bar, not counting the More button. */
const MOBILE_BAR_ITEMS = 3;

/** Return the views that the token has access to. */
async function fetchVisibleViews(): Promise<View[]> {
  const [may, engines] = await Promise.all([
    fetchCapabilities(...VIEWS.flatMap((view) => view.capabilityPaths ?? [])),
    listMounts("secret"),
  ]).catch(async (error: unknown) => {
    await endSessionIfTokenInvalid();
    throw error;
  });
  return VIEWS.filter(({ isVisible }) => !isVisible || isVisible(may, engines));
}

/** Renders the navigation: a sidebar, or a bar with an expandable menu on phones. */
export function Menu({ page }: { page: string }): JSX.Element {
  const [open, setOpen] = useState(false); // only matters on phones
  const current = findView(page).name;
  const views = useQuery(fetchVisibleViews, []);
  if (views.value) void views.error; // After a failed reload, the menu is still complete, so nothing needs to be shown.
  const { reload } = views;
  const previousPage = useRef(page);
  useEffect(() => {
    setOpen(false);
    if (previousPage.current !== page) reload();
    previousPage.current = page;
  }, [page, reload]);
  const skipToContent = (event: Event): void => {
    event.preventDefault();
    focusContent();
  };
  // Fallback while the server is unreachable.
  const lastKnownViews = useRef(VIEWS.filter(({ isVisible }) => !isVisible));
  if (views.value) lastKnownViews.current = views.value;
  const menuViews = lastKnownViews.current.filter((view) => !atLoginListener.value || view.loginListenerPage);
  const renderLink = ({ name, title, icon: Icon }: View): JSX.Element => (
    <a
      key={name}
      href={routeHref(name)}
      aria-current={name === current ? "page" : undefined}
      onClick={() => setOpen(false)}
    >
      <Icon />
      {title}
    </a>
  );
  return (
    <>
      <a class="skip unseen" href="#content" onClick={skipToContent}>
        Skip to content
      </a>
      <header class={open ? "places open" : "places"} id="places">
        <Brand />
        {atLoginListener.value ? null : <NamespacePicker />}
        <nav aria-label="Navigation">
          {MENU_GROUPS.map((group) => {
            const groupViews = menuViews.filter((view) => view.group === group);
            return groupViews.length ? (
              <div key={group}>
                {group ? <h2>{group}</h2> : null}
                <ul>
                  {groupViews.map((view) => (
                    <li key={view.name}>{renderLink(view)}</li>
                  ))}
                </ul>
              </div>
            ) : null;
          })}
        </nav>
        <AccountMenu current={current === ACCOUNT_ROUTE} />
      </header>
      <nav class="bar" aria-label="Main navigation">
        {menuViews.slice(0, MOBILE_BAR_ITEMS).map(renderLink)}
        <button type="button" aria-expanded={open} aria-controls="places" onClick={() => setOpen(!open)}>
          <MenuIcon />
          More
        </button>
      </nav>
    </>
  );
}

/** Renders the link to the user's account, the theme toggle and the logout button. */
function AccountMenu({ current }: { current: boolean }): JSX.Element {
  const currentUser = useQuery(() => nullIfDenied(fetchCurrentUser()), []);
  const [dark, setDark] = useState(isDark());
  const handleToggleTheme = (): void => {
    toggleTheme();
    setDark(isDark());
  };
  return (
    <nav class="account" aria-label="Account menu">
      <a href={routeHref(ACCOUNT_ROUTE)} aria-current={current ? "page" : undefined}>
        <strong>{verbatim(currentUser.value?.name ?? "")}</strong>
        <small class="quiet">{session.namespace ? `Account in ${verbatim(session.namespace)}` : "Account"}</small>
      </a>
      <Button
        label={dark ? "Switch to light theme" : "Switch to dark theme"}
        icon={dark ? Sun : Moon}
        kind="bare"
        iconOnly
        onClick={handleToggleTheme}
      />
      <button type="button" class="bare icon-only" title="Log out" onClick={() => void logOut()}>
        <LogOut />
        <span class="unseen">Log out</span>
      </button>
    </nav>
  );
}
