import { expect, it } from "vitest";
import { ModelDisk } from "../../../testing/cold-disk.ts";
import { temporaryFolder, writeChanges } from "../../../testing/harness.ts";
import { isOfKubernetes } from "./source.ts";

const LONG_BYTES = 500_000;

it.each([
  ["a long object", "k8s\0".padEnd(LONG_BYTES, "o"), true],
  ["a short object", "k8s\0object", true],
  ["an encrypted object", "k8s:enc:aescbc:v1:".padEnd(LONG_BYTES, "o"), true],
  ["no object", " k8s\0".padEnd(LONG_BYTES, "o"), false],
])("isOfKubernetes() looks past 20 MB of other values without reading them, and finds %s", async (_, last, isFound) => {
  const file = `${temporaryFolder()}/s.db`;
  const others = Array.from({ length: 40 }, (_, i) => [`/other/${i}`, "{".repeat(LONG_BYTES)] as const);
  writeChanges(file, [...others, ["/registry/".padEnd(1_000, "k"), last]]);
  using disk = new ModelDisk(file);
  expect(await isOfKubernetes(file)).toBe(isFound);
  expect(disk.callBytes).toBeLessThan(3e6);
});

it.each([4_082, 9_000])("isOfKubernetes() finds a long object behind a key of %i bytes", async (keyBytes) => {
  const file = `${temporaryFolder()}/s.db`;
  writeChanges(file, [["/registry/".padEnd(keyBytes, "k"), "k8s\0".padEnd(LONG_BYTES, "o")]]);
  expect(await isOfKubernetes(file)).toBe(true);
});
