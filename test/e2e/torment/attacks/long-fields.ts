/** Requests with one very long string or byte string, whose content is expensive to decode, quote or trim. */
import type { Codec } from "@etcd-ts/client/wire";
import { varintLength, writeVarint } from "../../../../packages/server/src/pb/varint.ts";
import { framed } from "../../harness/raw-grpc.ts";
import { type Attack, type Attacker, endOf } from "../attacker.ts";
import { allMethods } from "../services.ts";

const FIELD_BYTES = 500_000;
const DEPTH_MAX = 3;
const STARTS = ["a", "http://a:1/"];
const FILLINGS = ["\xff", "\xff\xc3\xa4", " ", "<", "%", '"', "9", "\0"];
/** Streams do not end by themselves. */
const REQUEST_LIMIT_MS = 300;

/** Returns the path of field numbers to each string or bytes field of a message. */
function textFields({ fields }: Codec<unknown>, depth = 1): number[][] {
  return fields.flatMap(({ type, number, message }) => {
    if (type === "string" || type === "bytes") return [[number]];
    return message && depth < DEPTH_MAX ? textFields(message(), depth + 1).map((inner) => [number, ...inner]) : [];
  });
}

const targets = allMethods.flatMap(({ path, request }) => textFields(request).map((numbers) => ({ path, numbers })));

function asField(content: Buffer, number: number): Buffer {
  const tag = number * 8 + 2;
  const head = Buffer.alloc(varintLength(tag) + varintLength(content.length));
  writeVarint(head, writeVarint(head, 0, tag), content.length);
  return Buffer.concat([head, content]);
}

async function run(attacker: Attacker): Promise<void> {
  const { random, seed, target } = attacker;
  const { path, numbers } = targets[seed % targets.length] as (typeof targets)[number];
  const content = Buffer.from(`${random.pick(STARTS).padEnd(FIELD_BYTES, random.pick(FILLINGS))}a`, "latin1");
  const session = await attacker.session(attacker.port("client"));
  const stream = attacker.call(session, path, random.pick([undefined, target.guestToken]));
  stream.end(framed(numbers.reduceRight(asField, content)));
  await endOf(stream, REQUEST_LIMIT_MS);
}

export const longFields: Attack = {
  about: "500 kB of invalid UTF-8, blanks or special characters in each field of every method",
  cases: targets.length,
  parallel: 1,
  run,
};
