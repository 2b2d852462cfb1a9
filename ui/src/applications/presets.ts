// The redirect URIs and the configuration of common applications that log in through this server.

import { quoteShell } from "../quoting";

/** The values that an application's configuration is built from. */
export interface Connection {
  /** The application's own URL, without a trailing slash. */
  address: string;
  clientId: string;
  clientSecret: string;
  issuer: string;
  authorizationEndpoint: string;
  /** The file with the CA certificate that the application must trust, or "" if the system's CAs are enough. */
  caFile: string;
  /** For oauth2-proxy: the URL of the protected service, and the random key that encrypts its cookies. */
  upstream: string;
  cookieSecret: string;
}

export interface Configuration {
  label: string;
  text: string;
  note: string;
  fileName?: string;
}

export interface Preset {
  /** The suggested name and client ID. */
  name: string;
  title: string;
  exampleAddress: string;
  /** Paths below the application's address, or complete URIs. The first one must be a path. */
  redirectUris: string[];
  /** Whether a user who has no email address can log in. */
  worksWithoutEmail?: boolean;
  /** Additional settings of the OIDC client. */
  settings?: Record<string, string>;
  /** Return what to copy. An application that is configured in a form has none, and uses the table of settings. */
  configure?: (connection: Connection) => Configuration[];
  /** Where to enter the settings. */
  instructions?: string;
}

export const SCOPES = "openid profile email groups";

/** An HTTP(S) URL without credentials, query or special characters, so that it is safe in every file format. */
export const ADDRESS_PATTERN = /^https?:\/\/([\w.-]+|\[[\da-f:]+\])(:\d+)?(\/[\w.~%-]+)*$/i;

/**
 * Short-lived tokens, so that a revocation takes effect soon. A page loads several resources at once, and each of these
 * requests can make the application use the same refresh token.
 */
const FREQUENT_REFRESH = {
  id_token_ttl: "5m",
  access_token_ttl: "5m",
  refresh_token_ttl: "720h",
  refresh_token_reuse_interval: "30s",
};

const discoveryUrl = (issuer: string): string => `${issuer}/.well-known/openid-configuration`;

/** Return the URL that logs the user out of Caveau and then redirects to `returnUrl`. */
const logoutUrl = ({ issuer, clientId }: Connection, returnUrl: string): string =>
  `${issuer}/logout?${new URLSearchParams({ client_id: clientId, post_logout_redirect_uri: returnUrl })}`;

/** Format a shell command with one flag and its value on each line. */
const command = (start: string, flags: Record<string, string>): string =>
  [start, ...Object.entries(flags).map(([name, value]) => `--${name} ${quoteShell(value)}`)].join(" \\\n  ");

/** Format `name = value` lines, omitting undefined values. */
const settingLines = <T>(settings: Record<string, T | undefined>, format: (value: T) => string): string =>
  Object.entries(settings)
    .map(([name, value]) => (value === undefined ? "" : `${name} = ${format(value)}\n`))
    .join("");

/** Quote a value for grafana.ini, in which `#` and `;` would start a comment. */
const quoteIni = (value: string): string => (/[#;]/.test(value) ? `"""${value}"""` : value);

const GRAFANA: Preset = {
  name: "grafana",
  title: "Grafana",
  exampleAddress: "https://grafana.home.lan",
  redirectUris: ["/login/generic_oauth"],
  settings: FREQUENT_REFRESH,
  configure: (connection) => {
    const { address, issuer, caFile } = connection;
    const settings = {
      enabled: "true",
      name: "Caveau",
      client_id: connection.clientId,
      client_secret: connection.clientSecret,
      scopes: SCOPES,
      auth_url: connection.authorizationEndpoint,
      token_url: `${issuer}/token`,
      api_url: `${issuer}/userinfo`,
      signout_redirect_url: logoutUrl(connection, `${address}/login`),
      login_attribute_path: "preferred_username",
      groups_attribute_path: "groups",
      skip_org_role_sync: "true",
      use_pkce: "true",
      use_refresh_token: "true",
      tls_client_ca: caFile ? `/etc/grafana/${caFile}` : undefined,
    };
    return [
      {
        label: "grafana.ini",
        text: `[server]\nroot_url = ${address}/\n\n[auth.generic_oauth]\n${settingLines(settings, quoteIni)}`,
        note: "Add these settings to grafana.ini, and restart Grafana. New users are viewers until you give them another role in Grafana.",
      },
    ];
  },
};

const PROXMOX: Preset = {
  name: "proxmox",
  title: "Proxmox VE",
  exampleAddress: "https://pve.home.lan:8006",
  redirectUris: ["", "/"],
  worksWithoutEmail: true,
  configure: ({ issuer, clientId, clientSecret }) => [
    {
      label: "Proxmox command",
      text: command("pveum realm add caveau", {
        type: "openid",
        "issuer-url": issuer,
        "client-id": clientId,
        "client-key": clientSecret,
        "username-claim": "username",
        scopes: "profile email groups",
        "groups-claim": "groups",
        "groups-overwrite": "1", // otherwise Proxmox keeps a group after the user has left it in Caveau
        autocreate: "1",
      }),
      note: "Run this command as root on one node, and then choose the realm “caveau” on the login page. New users have no permissions until you grant them in Proxmox. Each login replaces the user's Proxmox groups: a member of admins in Caveau joins admins-caveau, if you have created that group. Before version 8.4, omit --groups-claim and --groups-overwrite.",
    },
  ],
};

export const OAUTH2_PROXY: Preset = {
  name: "oauth2-proxy",
  title: "oauth2-proxy",
  exampleAddress: "https://app.home.lan",
  redirectUris: ["/oauth2/callback"],
  settings: FREQUENT_REFRESH,
  configure: (connection) => {
    const { address, issuer, clientId, caFile } = connection;
    const basePath = new URL(address).pathname.replace(/\/$/, "");
    const settings = {
      provider: "oidc",
      provider_display_name: "Caveau",
      oidc_issuer_url: issuer,
      provider_ca_files: caFile ? [caFile] : undefined,
      client_id: clientId,
      client_secret: connection.clientSecret,
      scope: SCOPES,
      code_challenge_method: "S256",
      redirect_url: `${address}/oauth2/callback`,
      proxy_prefix: basePath ? `${basePath}/oauth2` : undefined,
      upstreams: [connection.upstream],
      email_domains: ["*"],
      skip_provider_button: true,
      cookie_name: `_oauth2_proxy_${clientId}`, // browsers share cookies among all ports of a host
      cookie_secret: connection.cookieSecret,
      cookie_secure: address.startsWith("https:"),
      cookie_refresh: "1m",
      backend_logout_url: `${issuer}/logout?id_token_hint={id_token}`,
      whitelist_domains: [new URL(issuer).host],
    };
    return [
      {
        label: "oauth2-proxy.cfg",
        fileName: "oauth2-proxy.cfg",
        text: settingLines<unknown>(settings, JSON.stringify), // these JSON values are also valid TOML
        note: "Start the proxy with oauth2-proxy --config oauth2-proxy.cfg. It listens on 127.0.0.1:4180, unless you add --http-address. With Traefik's forwardAuth, add the cookie_name to addAuthCookiesToResponse, or users are logged out after five minutes.",
      },
      {
        label: "Logout link",
        text: `${address}/oauth2/sign_out?rd=${encodeURIComponent(logoutUrl(connection, `${address}/`))}`,
        note: "This link logs the user out of oauth2-proxy and Caveau.",
      },
    ];
  },
};

const GITEA: Preset = {
  name: "gitea",
  title: "Gitea or Forgejo",
  exampleAddress: "https://git.home.lan",
  redirectUris: ["/user/oauth2/caveau/callback"],
  configure: ({ issuer, clientId, clientSecret, caFile }) => [
    {
      label: "app.ini",
      text: "[oauth2_client]\nENABLE_AUTO_REGISTRATION = true\nUSERNAME = preferred_username\n",
      note: "Add these settings to app.ini, so that Gitea creates each user's account at their first login. They also apply to any other OAuth2 sources.",
    },
    {
      label: "Gitea command",
      text: command(`${caFile && `SSL_CERT_FILE="$PWD/${caFile}" `}gitea admin auth add-oauth`, {
        name: "caveau",
        provider: "openidConnect",
        key: clientId,
        secret: clientSecret,
        "auto-discover-url": discoveryUrl(issuer),
        scopes: "profile,email,groups",
        "group-claim-name": "groups",
      }),
      note: `Run this command as the user that runs Gitea${caFile && `, in the directory that contains ${caFile}`}. ${caFile && `Set SSL_CERT_FILE to the full path of ${caFile} in Gitea's own environment too. `}Then restart Gitea, and select “Sign in with caveau” on its login page. For Forgejo, replace the command gitea with forgejo.`,
    },
  ],
};

const NEXTCLOUD: Preset = {
  name: "nextcloud",
  title: "Nextcloud",
  exampleAddress: "https://cloud.home.lan",
  redirectUris: ["/apps/user_oidc/code", "/index.php/apps/user_oidc/code"],
  worksWithoutEmail: true,
  configure: ({ issuer, clientId, clientSecret }) => [
    {
      label: "Nextcloud commands",
      text:
        "php occ app:enable user_oidc\n" +
        command("php occ user_oidc:provider Caveau", {
          clientid: clientId,
          clientsecret: clientSecret,
          discoveryuri: discoveryUrl(issuer),
        }),
      note: "Run these commands in Nextcloud's directory, as the web server's user. If Caveau has a private IP address, also set allow_local_remote_servers to true in config.php.",
    },
  ],
};

const IMMICH: Preset = {
  name: "immich",
  title: "Immich",
  exampleAddress: "https://photos.home.lan",
  redirectUris: ["/auth/login", "/user-settings", "app.immich:///oauth-callback"],
  instructions:
    "In Immich, open Administration > Settings, and enable OAuth. Enter the issuer URL, the client ID and the client secret.",
};

/** For any other application, the user enters the redirect URI. */
export const OTHER: Preset = {
  name: "",
  title: "Other application",
  exampleAddress: "https://app.home.lan",
  redirectUris: [],
  settings: { refresh_token_ttl: "720h", refresh_token_reuse_interval: "30s" },
  instructions: "Enter these values in the application's OpenID Connect (OIDC) settings.",
};

/** An application that a reverse proxy protects. The server generates the proxy's configuration. */
export const NO_LOGIN: Preset = {
  name: "app",
  title: "It has no login",
  exampleAddress: "https://prometheus.home.lan",
  redirectUris: [],
  worksWithoutEmail: true,
};

export const PRESETS: Preset[] = [GRAFANA, PROXMOX, OAUTH2_PROXY, GITEA, NEXTCLOUD, IMMICH, OTHER, NO_LOGIN];

/** Return the complete redirect URIs of a preset for an application at `address`. */
export const redirectUris = (preset: Preset, address: string): string[] =>
  preset.redirectUris.map((uri) => (uri.includes(":") ? uri : address + uri));

/** Return the preset and the address from which a client's redirect URIs were built, or OTHER if there are none. */
export function detectPreset(uris: string[]): { preset: Preset; address: string } {
  for (const preset of PRESETS) {
    const [path] = preset.redirectUris;
    if (path === undefined) continue;
    const address = uris
      .map((uri) => uri.slice(0, uri.length - path.length))
      .find((base) => ADDRESS_PATTERN.test(base) && redirectUris(preset, base).every((uri) => uris.includes(uri)));
    if (address) return { preset, address };
  }
  return { preset: OTHER, address: "" };
}
