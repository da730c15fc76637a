import { once } from "node:events";
import http from "node:http";
import type { AddressInfo } from "node:net";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { fetchPage, Metrics } from "./metrics.ts";

const page = `# HELP a_seconds A histogram.
# TYPE a_seconds histogram
a_seconds_bucket{op="x",le="0.1"} 1
a_seconds_bucket{op="x",le="+Inf"} 2
a_seconds_sum{op="x"} 1.5
a_seconds_count{op="x"} 2
a_seconds_bucket{op="y",le="0.1"} 3
a_seconds_bucket{op="y",le="+Inf"} 3
a_seconds_sum{op="y"} 5e-01
a_seconds_count{op="y"} 3

b{id="1",text="a } b"} 2.147483648e+09
b{id="2",text=""} 1
c 0
`;

test("Metrics reads values, labels and histograms of a page", () => {
  const metrics = new Metrics(page);
  expect([metrics.value("b"), metrics.value("c"), metrics.value("d")]).toEqual([2_147_483_649, 0, undefined]);
  expect(metrics.labelsOf("b", "id")).toEqual(["1", "2"]);
  expect(metrics.durations("a_seconds")).toEqual({
    count: 5,
    seconds: 2,
    buckets: [
      { bound: 0.1, count: 4 },
      { bound: Number.POSITIVE_INFINITY, count: 5 },
    ],
  });
  expect(metrics.durations("a_seconds", { op: "y" })).toMatchObject({ count: 3, seconds: 0.5 });
  expect(metrics.durations("a_seconds", { op: "z" })).toBeUndefined();
});

test("fetchPage() asks for gzip, and unpacks the page", async () => {
  const server = http.createServer(({ headers }, response) => {
    response.setHeader("Content-Encoding", "gzip").end(gzipSync(`asked for ${headers["accept-encoding"]}`));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/metrics`;
  expect(await fetchPage(url, undefined).finally(() => server.close())).toMatchObject({ text: "asked for gzip" });
});
