/** Puts a key through each of the ETCDCTL_ENDPOINTS until its input ends, and prints the time of each acknowledgement. */
import fs from "node:fs";
import https from "node:https";
import { setTimeout as sleep } from "node:timers/promises";

const PAUSE_MS = 50;
const TIMEOUT_MS = 500;

const [ca, cert, key] = ["CACERT", "CERT", "KEY"].map((name) => fs.readFileSync(process.env[`ETCDCTL_${name}`] ?? ""));
const agent = new https.Agent({ keepAlive: true, ca, cert, key });

const put = (endpoint: string): Promise<boolean> =>
  new Promise((resolve) => {
    const options = { method: "POST", agent, signal: AbortSignal.timeout(TIMEOUT_MS) };
    https
      .request(`${endpoint}/v3/kv/put`, options, (response) => resolve(response.resume().statusCode === 200))
      .on("error", () => resolve(false))
      .end(JSON.stringify({ key: btoa("/bench"), value: btoa("value") }));
  });

async function write(endpoint: string): Promise<never> {
  for (;;) {
    if (await put(endpoint)) console.log(Date.now());
    await sleep(PAUSE_MS);
  }
}

process.stdin.resume().on("end", () => process.exit());
await Promise.all((process.env["ETCDCTL_ENDPOINTS"] ?? "").split(",").map(write));
