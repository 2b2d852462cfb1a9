import reactHooks from "eslint-plugin-react-hooks";
import tseslint from "typescript-eslint";

// The compiler checks the types. These rules keep a page from showing, or acting on, the data of another object.
export default [
  {
    files: ["src/**/*.{ts,tsx}"],
    languageOptions: { parser: tseslint.parser },
    linterOptions: { reportUnusedDisableDirectives: "error" },
    plugins: { "react-hooks": reactHooks },
    rules: {
      "react-hooks/rules-of-hooks": "error",
      "react-hooks/exhaustive-deps": ["error", { additionalHooks: "^useQuery$" }],
    },
  },
];
