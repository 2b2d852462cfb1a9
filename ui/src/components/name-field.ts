/** The attributes of a field for a name that becomes one segment of an API path. Trim the value before you send it. */
export const PATH_NAME_FIELD = {
  required: true,
  pattern: "\\s*\\w([\\w.\\-]*\\w)?\\s*",
  title: "Use letters and digits, with dots or hyphens between them.",
} as const;
