import { expect, it } from "vitest";
import { lmdbErrorText } from "./lmdb-error.ts";

it("lmdbErrorText() names the glibc that the native module needs, and leaves other errors alone", () => {
  const old = new Error("/lib64/libc.so.6: version `GLIBC_2.33' not found (required by /x/node.napi.glibc.node)");
  expect(lmdbErrorText(old)).toMatch(/needs glibc 2\.33: install the standalone archive/);
  expect(lmdbErrorText(new Error("out of memory"))).toBeUndefined();
});

it("lmdbErrorText() names noexec if the native module cannot be mapped", () => {
  const error = new Error("/x/node.napi.glibc.node: failed to map segment from shared object");
  expect(lmdbErrorText(error)).toMatch(/^[^\n]* mounted noexec, install elsewhere[^\n]*$/);
});

it.each(["No native build was found for platform=win32", "Cannot find module 'lmdb'\nRequire stack:"])(
  "lmdbErrorText() names Node for x64 on Windows on ARM after %j",
  (message) => {
    expect(lmdbErrorText(new Error(message), "win32-arm64")).toMatch(/^[^\n]* use Node for x64[^\n]*$/);
  },
);
