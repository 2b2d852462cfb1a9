// Quotes text for the configuration files and commands that the UI generates, so that input never becomes syntax.

/** Quote text as one word of a POSIX shell command. Text without special characters stays unquoted. */
export const quoteShell = (text: string): string =>
  /^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;

/** Quote text as a YAML scalar. Unlike JSON, YAML also needs escapes for some control characters and line separators. */
export const quoteYaml = (text: string): string =>
  JSON.stringify(text).replace(
    /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );

/** Quote text as an HCL string. The brace of `${` and `%{` is escaped, because these sequences start an expression. */
export const quoteHcl = (text: string): string => JSON.stringify(text).replace(/(?<=[$%])\{/g, "\\u007b");
