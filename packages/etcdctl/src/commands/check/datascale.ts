import { bar, ERROR, exitSilently, startProgress } from "@etcd-ts/cli";
import { command } from "../../context.ts";
import { readMetric } from "../../members/metrics.ts";
import { type Loads, LoadTest, loadFlags, printErrors } from "./load.ts";

const dataLoads: Loads = {
  s: { limit: 10_000, clients: 50 },
  m: { limit: 100_000, clients: 200 },
  l: { limit: 1_000_000, clients: 500 },
  xl: { limit: 3_000_000, clients: 1000 },
};
const DATA_BYTES = 1024;

export const checkDatascale = () =>
  command("datascale", "[options]")
    .summary("Write data and measure the memory it takes on the server")
    .description("The memory usage is read from the metrics of the first endpoint.")
    .examples("etcdctl check datascale --load=s")
    .flags(...loadFlags("/etcdctl-check-datascale/"))
    .run(async (context) => {
      const { io } = context;
      await using test = new LoadTest(context, dataLoads);
      const { limit, clients } = test.load;
      await test.connect();
      const [endpoint = ""] = await context.endpoints();
      await test.requireNoKeys("");
      const measure = async (when: "before" | "after"): Promise<number> => {
        try {
          return await readMetric("process_resident_memory_bytes", endpoint, test.connected.tls);
        } catch (error) {
          io.out.write(`${(error as Error).message}\n`);
          io.out.write(`FAIL: Could not read process_resident_memory_bytes ${when} the put operations.\n`);
          throw exitSilently(ERROR);
        }
      };
      const before = await measure("before");
      io.out.write(
        `Start data scale check for work load [${limit} key-value pairs, ${DATA_BYTES} bytes per key-value, ${clients} concurrent clients].\n`,
      );
      const progress = await startProgress(io, bar(0, limit));
      let done = 0;
      const mayPut = (): boolean => {
        if (done >= limit) return false;
        done++;
        if (done % 1000 === 0) progress.update(`${bar(done, limit)} ${done} of ${limit}`);
        return true;
      };
      const sizes = { keyBytes: DATA_BYTES / 2, valueBytes: DATA_BYTES / 2 };
      const report = await test.run(sizes, mayPut).finally(() => progress.stop());
      const after = await measure("after");
      await test.cleanUp();
      printErrors(context, report);
      if (report.errors.size > 0) throw exitSilently(ERROR);
      const megabytes = (after - before) / (1024 * 1024);
      io.out.write(`PASS: Approximate system memory used : ${megabytes.toFixed(2)} MB.\n`);
    });
