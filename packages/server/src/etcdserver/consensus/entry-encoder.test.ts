import { expect, it } from "vitest";
import { equalBytes } from "../../lib/bytes.ts";
import { InternalRaftRequest } from "../../pb/etcdserverpb.ts";
import { ENTRY_BLOCK_BYTES, EntryEncoder } from "./entry-encoder.ts";

it("never overwrites an earlier entry, whatever the sizes", () => {
  const requests = Array.from({ length: 200 }, (_, i) =>
    InternalRaftRequest.create({ put: { value: Buffer.alloc(i % 50 === 7 ? ENTRY_BLOCK_BYTES : i * 201, i) } }),
  );
  const encoder = new EntryEncoder();
  const entries = requests.map((request) => ({ request, data: encoder.encode(request) }));
  expect(entries.findIndex(({ request, data }) => !equalBytes(data, InternalRaftRequest.encode(request)))).toBe(-1);
});
