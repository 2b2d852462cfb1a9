import "./style/index.css";
import "./translation"; // must come before any module that creates elements
import { render } from "preact";
import { App } from "./app";
import { BASE_URL, currentPagePath } from "./base-url";
import { installFocusRecovery } from "./components/focus-recovery";
import { Toast } from "./components/toast";
import { isOidcCallback } from "./login/oidc";
import { currentProviderRequest } from "./login/oidc-provider";
import { canonicalUrl } from "./vault-links";

const keepsUrl = isOidcCallback() || currentProviderRequest("authorize") || currentProviderRequest("logout");
const url = keepsUrl ? null : canonicalUrl(currentPagePath(), location.search);
if (url) history.replaceState(null, "", BASE_URL + url);
installFocusRecovery();
const root = document.getElementById("app") as HTMLElement;
root.replaceChildren(); // removes the loading message
render(
  <>
    <App />
    <Toast />
  </>,
  root,
);
