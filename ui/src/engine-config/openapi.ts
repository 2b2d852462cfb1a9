// Derives forms and actions from an engine's OpenAPI document, so that the UI needs no engine-specific code.

import { encodePath, get } from "../api";

export interface Setting {
  type?: string;
  format?: string;
  description?: string;
  enum?: string[];
  default?: unknown;
  deprecated?: boolean;
  "x-vault-displayAttrs"?: { sensitive?: boolean };
  /** Whether a new object needs the setting. */
  "x-caveau-required"?: boolean;
  /** Like `enum`, but the server may accept other spellings. */
  "x-caveau-choices"?: string[];
  /** Values to suggest for a setting that also accepts others. */
  examples?: string[];
}

export type Settings = Record<string, Setting>;

interface Schema {
  properties?: Settings;
  required?: string[];
}

interface Operation {
  summary: string;
  description?: string;
  parameters?: { name: string }[];
  requestBody?: { content: Record<string, { schema: { $ref: string } }> };
}

interface PathItem extends Partial<Record<"get" | "post" | "delete", Operation>> {
  body: Schema;
}

interface OpenApi {
  paths: Record<string, Omit<PathItem, "body">>;
  components: { schemas: Record<string, Schema> };
}

/** An endpoint with settings. `path` is relative to the mount, with `{}` in place of an item name. */
export interface ConfigEndpoint {
  label: string;
  path: string;
  summary: string;
  settings: Settings;
  readable: boolean;
  /** The settings that a write must repeat, even if they are unchanged. */
  repeated: string[];
}

/** An endpoint that performs an operation, such as generating credentials. */
export interface EngineAction extends Omit<ConfigEndpoint, "readable" | "repeated"> {
  method: "GET" | "POST";
}

/** A set of named items, such as roles, and the actions that apply to one item. */
export interface Collection extends ConfigEndpoint {
  folder: string;
  /** False for TOTP keys, because every write replaces the seed. */
  editable: boolean;
  itemActions: EngineAction[];
}

export interface EngineSchema {
  configs: ConfigEndpoint[];
  actions: EngineAction[];
  collections: Collection[];
}

/** Maps actions outside their collection's path, such as `creds/NAME`, to the collections that they apply to. */
const COLLECTION_BY_ACTION: Record<string, RegExp> = {
  code: /^keys$/,
  creds: /^roles?$/,
  issue: /^roles$/,
  reset: /^config$/,
  "rotate-role": /^static-roles?$/,
  "rotate-root": /^config$/,
  sign: /^roles$/,
  "static-cred": /^static-role$/,
  "static-creds": /^static-roles$/,
  sts: /^roles$/,
};

/** Plugin-specific database settings, which the OpenAPI document omits. */
const DATABASE_SETTINGS: Settings = {
  connection_url: {
    type: "string",
    description: "For example, postgresql://{{username}}:{{password}}@db.example.com:5432/postgres.",
  },
  username: { type: "string", description: "The root user." },
  password: { type: "string", "x-vault-displayAttrs": { sensitive: true } },
};

/** The built-in database plugins. They are only suggestions, because operators can register more. */
const DATABASE_PLUGINS = [
  "postgresql",
  "mysql",
  "mssql",
  "mongodb",
  "redis",
  "valkey",
  "cassandra",
  "elasticsearch",
  "influxdb",
].map((name) => `${name}-database-plugin`);

/** Matches sentences about omitted request fields and about replacing an object, which do not apply to the UI. */
const API_ONLY_SENTENCES = / [^.]*\b(missing|in the request|replaces one)\b[^.]*\./g;

const ABBREVIATIONS = /\b(arn|ca|db|dn|iam|id|jwt|ldif|mfa|sts|tls|ttl|ur[il])(s?)\b/gi;

/** Convert a path or field name to a label, such as "Default TTL" for default_ttl. */
export function humanize(name: string): string {
  const text = name.replace(/[-_/]+/g, " ").trim();
  const words = text.replace(
    ABBREVIATIONS,
    (_, abbreviation: string, plural: string) => abbreviation.toUpperCase() + plural,
  );
  return words.charAt(0).toUpperCase() + words.slice(1);
}

/** Labels for the last segment of a path. */
const LABEL_OVERRIDES: Record<string, string> = {
  config: "Connection",
  creds: "Credentials",
  "static-cred": "Credentials",
  "static-creds": "Credentials",
  sts: "Temporary credentials",
};

const labelOf = (path: string): string => {
  const lastSegment = path.replace(/\/{}$/, "").replace(/^.*\//, "");
  return LABEL_OVERRIDES[lastSegment] ?? humanize(lastSegment);
};

const pluralize = (word: string): string => (word.endsWith("s") ? word : `${word.replace(/y$/, "ie")}s`);

/** Return an endpoint's request fields without the deprecated ones, adding the database plugins' common fields. */
function settingsOf({ body: { properties = {}, required = [] } }: PathItem): Settings {
  const supported = Object.entries(properties)
    .filter(([, { deprecated }]) => !deprecated)
    .map(([name, setting]) => [name, required.includes(name) ? { ...setting, "x-caveau-required": true } : setting]);
  const settings: Settings = Object.fromEntries(supported);
  if (!settings.plugin_name) return settings;
  return { ...DATABASE_SETTINGS, ...settings, plugin_name: { ...settings.plugin_name, examples: DATABASE_PLUGINS } };
}

/** Convert an OpenAPI path to an action, choosing between GET and POST. */
function toAction([path, item]: [string, PathItem]): EngineAction {
  const settings = settingsOf(item);
  // Use POST if GET takes the same settings as query parameters.
  const usesGet = item.get && !item.get.parameters?.some(({ name }) => name in settings);
  const summary = (usesGet ? item.get : item.post)?.summary ?? "";
  return { label: labelOf(path), path, method: usesGet ? "GET" : "POST", summary, settings };
}

/** Matches the sentence with which an endpoint documents that it updates only the settings in the request. */
const KEEPS_OMITTED = /\bomitted (\w+ )?keep their\s+values\./i;

function repeatedSettings(item: PathItem): string[] {
  const keepsOmitted = KEEPS_OMITTED.test(`${item.post?.summary} ${item.post?.description}`);
  return keepsOmitted ? (item.body.required ?? []) : Object.keys(settingsOf(item));
}

const toConfig = ([path, item]: [string, PathItem]): ConfigEndpoint => ({
  label: labelOf(path),
  path,
  summary: (item.post?.summary ?? "").replace(API_ONLY_SENTENCES, ""),
  settings: settingsOf(item),
  readable: Boolean(item.get),
  repeated: repeatedSettings(item),
});

/** Check whether `path` is an action on an item of the collection at `folder`. */
function isItemAction(path: string, folder: string): boolean {
  const [, verb = ""] = /^([^/]+)\/{}$/.exec(path) ?? [];
  const [, suffix = ""] = path.split(`${folder}/{}/`);
  return COLLECTION_BY_ACTION[verb]?.test(folder) || /^(?!import$)[^/]+$/.test(suffix);
}

/** Fetch a mount's OpenAPI document, and classify its endpoints. For auth methods, `mount` starts with `auth/`. */
export async function fetchEngineSchema(mount: string): Promise<EngineSchema> {
  const { openapi } = await get<{ openapi: OpenApi }>(`${encodePath(mount)}?help=1`);
  const paths = new Map<string, PathItem>();
  const folders = new Set<string>();
  for (const [path, entry] of Object.entries(openapi.paths)) {
    const template = path.slice(1).replace(/{\w+}/g, "{}");
    const type = entry.post?.requestBody?.content["application/json"]?.schema.$ref.replace(/^.*\//, "");
    if (template.endsWith("/")) folders.add(template.slice(0, -1));
    else paths.set(template, { ...entry, body: openapi.components.schemas[type ?? ""] ?? {} });
  }
  const writable = [...paths].filter(([, { post }]) => post);
  const collections = writable.flatMap((entry) => {
    const folder = entry[0].replace(/\/{}$/, "");
    if (folder === entry[0] || !folders.has(folder) || !entry[1].delete) return [];
    const itemActions = [...paths]
      .filter(([path, { delete: isSetting }]) => !isSetting && isItemAction(path, folder))
      .map(toAction);
    const config = toConfig(entry);
    return [{ ...config, label: pluralize(labelOf(folder)), folder, editable: !config.settings.qr_size, itemActions }];
  });
  return {
    configs: writable
      .filter(([path, entry]) => /^config(\/[^{]+)?$/.test(path) && Object.keys(settingsOf(entry)).length)
      .map(toConfig),
    actions: writable.filter(([path]) => path.endsWith("rotate-root")).map(toAction),
    collections,
  };
}
