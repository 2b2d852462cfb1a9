import type { Data } from "../api";
import { diffSecrets } from "./diff";

/** The variables that database images read only when they initialize an empty volume. */
const INITIAL_PASSWORD =
  /^(POSTGRES(QL)?(_POSTGRES)?|(MYSQL|MARIADB|MONGODB)(_ROOT)?|MONGO_INITDB_ROOT|(MSSQL_)?SA|DOCKER_INFLUXDB_INIT|INFLUXDB_(ADMIN|USER)|DB(_ROOT)?)_PASSWORD$/;

/** Return the changed keys that the database does not follow. Compose files often pass `DB_PASSWORD` on to one. */
export const changedDatabasePasswords = (before: Data, after: Data): string[] =>
  diffSecrets(before, after)
    .filter(({ key, kind }) => kind === "changed" && INITIAL_PASSWORD.test(key))
    .map(({ key }) => key);
