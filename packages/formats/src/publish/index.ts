/** publish: the one way in which the server and the tools give a finished file its final name. */
export { datedName } from "./dated-name.ts";
export { clearPart, partOf, publishPart } from "./part.ts";
export {
  LastCopyError,
  lastCopyOf,
  linkSafely,
  publish,
  publishNew,
  renameSafely,
  syncDirectory,
  syncFile,
} from "./rename.ts";
