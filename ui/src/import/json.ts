import { otherFormatAdvice } from "../secrets/import-formats";
import { type BitwardenExport, parseBitwarden } from "./bitwarden";
import { type EnpassExport, parseEnpass } from "./enpass";
import { ImportError, type ParsedExport } from "./item";
import { type KeeperExport, parseKeeper } from "./keeper";
import { parseProtonPass, type ProtonPassExport } from "./protonpass";

/** Detect the product from a JSON export's keys, and parse it. Throws ImportError if it is unsupported. */
export function parseJsonExport(text: string, fileName = ""): ParsedExport {
  const file = JSON.parse(text) as object;
  const advice = ("sops" in file || "apiVersion" in file) && otherFormatAdvice(JSON.stringify(file, null, 1), fileName);
  if (advice) throw new ImportError(advice);
  if ("vaults" in file) return parseProtonPass(file as ProtonPassExport);
  if ("records" in file) return parseKeeper(file as KeeperExport);
  if ("AUTHENTIFIANT" in file) {
    throw new ImportError("Dashlane JSON exports are not supported. In Dashlane, choose Settings, Export data, CSV.");
  }
  if ("items" in file && Array.isArray(file.items)) {
    const isBitwarden = file.items.every((item: object) => "name" in item);
    if (isBitwarden) return parseBitwarden(file as BitwardenExport);
    if (file.items.every((item: object) => "title" in item)) return parseEnpass(file as EnpassExport);
  }
  if ("encrypted" in file) return parseBitwarden(file as BitwardenExport);
  throw new ImportError(
    "This JSON file is not a Bitwarden, Enpass, Keeper or Proton Pass export. Export a CSV file instead.",
  );
}
