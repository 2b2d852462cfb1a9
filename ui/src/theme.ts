// The light or dark theme. It follows the system setting unless the user overrides it in this browser.

const THEME_KEY = "caveau-theme";

const applyTheme = (theme: string | null): void => {
  if (theme) document.documentElement.dataset.theme = theme;
  else delete document.documentElement.dataset.theme;
};

export const isDark = (): boolean => {
  const { theme } = document.documentElement.dataset;
  return theme ? theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
};

/** Switch between light and dark. The override is removed when it matches the system setting. */
export function toggleTheme(): void {
  const theme = isDark() ? "light" : "dark";
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  if (theme === system) localStorage.removeItem(THEME_KEY);
  else localStorage.setItem(THEME_KEY, theme);
  applyTheme(theme === system ? null : theme);
}

applyTheme(localStorage.getItem(THEME_KEY));
