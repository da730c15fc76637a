import { expect, test } from "vitest";
import { type Answers, etcdctl, header } from "../testing/harness.ts";

const answers: Answers = { DeleteRange: () => ({ header: header(2) }), Put: () => ({ header: header(2) }) };

test.each(["del a \u2013dry-run", "del a \u2014prefix", "del \u2013prefix -- a"])(
  "%s deletes nothing",
  async (line) => {
    const err = expect.stringContaining("did you mean the flag");
    expect(await etcdctl(line.split(" "), { answers })).toMatchObject({ exit: 128, calls: [], err });
  },
);

test.each([
  "del a dry-run",
  "del a \u2013z",
  "del \u2013",
  "del a -- \u2013dry-run",
  "del -- --prefix",
  "put a \u2013lease",
])("%s takes its last word as an operand", async (line) => {
  const words = line.split(" ");
  const { exit, calls } = await etcdctl(words, { answers });
  const sent = calls.flatMap(({ request }) => Object.values(request)).filter((each) => each instanceof Uint8Array);
  expect(exit).toBe(0);
  expect(sent.map((bytes) => Buffer.from(bytes).toString())).toContain(words.at(-1));
});
