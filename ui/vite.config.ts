import preact from "@preact/preset-vite";
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { defineConfig, type Plugin } from "vite";

// The build records a digest of the sources, so that a test can detect a stale bundle.
const listSourceFiles = (): string[] =>
  readdirSync("src", { recursive: true, withFileTypes: true }).flatMap((entry) =>
    entry.isFile() ? [`${entry.parentPath}/${entry.name}`] : [],
  );

const sourceDigestPlugin = (): Plugin => ({
  name: "digest",
  generateBundle() {
    const hash = createHash("sha256");
    for (const name of ["index.html", "../cli/commands/kv_warnings.json", ...listSourceFiles().sort()]) {
      hash.update(readFileSync(name));
    }
    this.emitFile({ type: "asset", fileName: "sources.txt", source: `${hash.digest("hex")}\n` });
  },
});

/** Emit licences.txt with the licence of every bundled package, as those licences require. */
const licencesPlugin = (): Plugin => ({
  name: "licences",
  generateBundle() {
    const packageDirs = [...this.getModuleIds()].map(
      (id) => id.match(/\/.*\/node_modules\/(@[^/]+\/)?[^/]+/)?.[0] ?? "",
    );
    const texts = [...new Set(packageDirs)].filter(Boolean).map((packageDir) => {
      const licence = readdirSync(packageDir).find((name) => /^licen[cs]e/i.test(name));
      if (!licence) throw new Error(`${packageDir} has no licence`);
      return `${packageDir.split("/node_modules/").pop()}\n\n${readFileSync(`${packageDir}/${licence}`, "utf8").trim()}\n`;
    });
    this.emitFile({ type: "asset", fileName: "licences.txt", source: texts.sort().join("\n\n") });
  },
});

// `npm run dev` proxies API requests to a running server.
export default defineConfig(({ command }) => ({
  base: command === "build" ? "./" : "/ui/", // relative URLs also work under a reverse proxy's sub-path
  plugins: [preact(), sourceDigestPlugin(), licencesPlugin()],
  build: {
    outDir: "../server/http/ui/static",
    emptyOutDir: true,
    assetsDir: "",
    assetsInlineLimit: 0, // the Content Security Policy blocks data: URLs
    modulePreload: false,
  },
  server: { proxy: { "/v1": process.env.VAULT_ADDR ?? "http://127.0.0.1:8200" } },
}));
