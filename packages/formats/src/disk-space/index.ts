/** disk-space: the space that this process can, and may, still write to a disk. */
export { type DiskSpace, diskSpaceOf, freeBytesOf, sharedBytesOf } from "./free-space.ts";
export { spareBytesReader } from "./reserve.ts";
