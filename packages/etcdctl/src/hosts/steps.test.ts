import { renderReport } from "@etcd-ts/cli";
import { expect, it } from "vitest";
import { errorsOf } from "./steps.ts";

it("errorsOf() shows a program's log only if it has said nothing else", () => {
  const shown = (stderr: string): string => renderReport({}, errorsOf({ code: 1, stdout: "", stderr })).trim();
  const log = '{"level":"warn","msg":"retrying"}';
  expect([shown(`${log}\nError: denied\n`), shown(log)]).toEqual(["Error: denied", log]);
});
