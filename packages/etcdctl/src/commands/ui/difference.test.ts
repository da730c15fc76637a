import { expect, test } from "vitest";
import { difference } from "./difference.ts";

const of = (before: string, after: string, key?: string) =>
  difference(Buffer.from(before), Buffer.from(after), key === undefined ? undefined : Buffer.from(key));

test("difference() shows the part of a long line that has changed", () => {
  const [removed, added] = of(`${"10.0.0.1,".repeat(1000)}old`, `${"10.0.0.1,".repeat(1000)}new`);
  expect([removed, added]).toEqual([expect.stringMatching(/^- ….{80}old$/), expect.stringMatching(/^\+ ….{80}new$/)]);
});

test("difference() names a last newline", () => {
  expect([of("a", "a\n"), of("a\n", "a")]).toEqual([["+ (newline at the end)"], ["- (newline at the end)"]]);
});

test("difference() masks a Secret, even beside a value that is none", () => {
  const secret = (pin: string) => JSON.stringify({ apiVersion: "v1", kind: "Secret", data: { pin } });
  expect(of(secret("1234"), secret("5678"), "/k").join("\n")).toMatch(
    /^- data.pin: "hidden \w+"\n\+ data.pin: "hidden \w+"$/,
  );
  expect(of(secret("1234"), "text", "/k")).toEqual(["(masked)"]);
  expect(of("a", "b", "/db/API_KEY")).toEqual(["(masked)"]);
  expect(of("a", "b", "secrets/payments")).toEqual(["(masked)"]);
  expect(of("a", "b", "/db/host")).toEqual(["- a", "+ b"]);
});
