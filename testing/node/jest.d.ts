export { caveau } from "./index.js";
