import { expect, it } from "vitest";
import { memoryLimitFiles } from "./process-limits.ts";

it.each([
  ["0::/a.slice/b.service\n", ["memory.max", "a.slice/memory.max", "a.slice/b.service/memory.max"]],
  ["0::/\n", ["memory.max"]],
  ["5:cpu:/c\n4:memory:/a\n0::/b\n", ["memory/memory.limit_in_bytes", "memory/a/memory.limit_in_bytes"]],
  ["", []],
])("memoryLimitFiles() includes the parents of %j", (cgroups, names) => {
  expect(memoryLimitFiles(cgroups)).toEqual(names.map((name) => `/sys/fs/cgroup/${name}`));
});
