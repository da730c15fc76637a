import { Flags, flag, momentFlags } from "@etcd-ts/cli";
import { expect, it } from "vitest";
import { command } from "./context.ts";

it("an action can read only the flags of its command, each with its type", async () => {
  let read: unknown[] = [];
  const example = command("example")
    .flags(flag.bool("prefix", ""), flag.uint("limit", "", { default: "7" }), ...momentFlags())
    .run(({ flags }) => {
      read = [flags.bool("prefix"), flags.number("limit"), flags.changed("to-time")];
      // @ts-expect-error a misspelt name
      expect(() => flags.bool("prefx")).toThrow("has no flag --prefx");
      // @ts-expect-error a number is not a list
      flags.list("limit");
    });
  example.program = { contextOf: (own) => ({ flags: new Flags(own) }) as never, showHelp: () => {} };
  await example.parseAsync(["--prefix"], { from: "user" });
  expect(read).toEqual([true, 7, false]);
});
