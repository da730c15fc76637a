/** Moves the temporary files into memory, where a sync costs nothing. A check of the order of syncs needs no disk. */
import { inject } from "vitest";

const folder = inject("memoryFolder");
if (folder) process.env["TMPDIR"] = folder;
