import "./style/index.css";
import { render } from "preact";
import { App } from "./app";
import { installFocusRecovery } from "./components/focus-recovery";
import { isOidcCallback } from "./login/oidc";
import { currentAuthorizationRequest } from "./login/oidc-provider";
import { routeFromVaultUrl } from "./vault-links";

const redirectHash = isOidcCallback() || currentAuthorizationRequest() ? null : routeFromVaultUrl(location.pathname);
if (redirectHash) history.replaceState(null, "", `/ui/${location.search}${redirectHash}`);
installFocusRecovery();
const root = document.getElementById("app") as HTMLElement;
root.replaceChildren(); // removes the loading message
render(<App />, root);
