// A job in which each client holds a lease, and repeats one kind of call through a follower.
// Node's own HTTP/2 client is slow, so the figure of this job is the servers' CPU time, and not the rate.
// @ts-check
import { once } from "node:events";
import https from "node:https";
import { framed } from "./connection.mjs";
import { leaderAmong } from "./leader.mjs";
import { measured } from "./measure.mjs";
import { fields, leaseGrant, message, paths, put } from "./messages.mjs";
import { call, connect, credentialsOf, open, urlOf } from "./node-client.mjs";
import { filler } from "./operations.mjs";

/** @typedef {import("./node-client.mjs").Endpoint} Endpoint */
/** @typedef {import("./node-client.mjs").Client & { agent: https.Agent, url: string, lease: number }} Client */

/** @type {(client: Client, name: string) => Promise<void>} */
async function lockAndUnlock(client, name) {
  const answer = await call(client, paths.lock, message([1, name], [2, client.lease]));
  let key = answer;
  /** @type {(number: number, type: number, start: number, end: number) => void} */
  const findKey = (number, _type, start, end) => {
    if (number === 2) key = answer.subarray(start, end);
  };
  fields(answer, 0, answer.length, findKey);
  await call(client, paths.unlock, message([1, key]));
}

/** @type {Record<string, (client: Client) => () => Promise<unknown>>} Each returns the function that a client repeats. */
const KINDS = {
  renewal(client) {
    const stream = open(client, paths.leaseKeepAlive);
    let reason = "";
    for (const event of ["response", "trailers"]) stream.on(event, (headers) => (reason = headers["grpc-message"]));
    const answers = stream[Symbol.asyncIterator]();
    const request = framed(message([1, client.lease]));
    return async () => {
      stream.write(request);
      if ((await answers.next()).done) throw new Error(`a keep-alive stream has ended: ${reason}`);
    };
  },
  jsonRenewal:
    ({ agent, url, lease }) =>
    async () => {
      const request = https.request(`${url}/v3/lease/keepalive`, { agent, method: "POST" }).end(`{"ID":${lease}}`);
      const [response] = await once(request, "response");
      const text = (await response.toArray()).join("");
      if (!text.includes('"TTL"')) throw new Error(`a renewal has failed: ${text}`);
    },
  timeToLive: (client) => () => call(client, paths.leaseTimeToLive, message([1, client.lease])),
  ownLock: (client) => () => lockAndUnlock(client, `lock-${client.lease}`),
  sharedLock: (client) => () => lockAndUnlock(client, "lock"),
  largePut(client) {
    const request = put({ key: `large/${client.lease}`, value: filler(100_000) });
    return () => call(client, paths.put, request);
  },
};

/** @param {{ endpoints: Endpoint[], clients: number, call: string }} job */
export async function followerCalls(job) {
  const prepare = KINDS[job.call];
  if (!prepare) throw new Error(`unknown call ${job.call}`);
  const follower = /** @type {Endpoint} */ (job.endpoints.at((await leaderAmong(job.endpoints)) - 1));
  const agent = new https.Agent({ ...credentialsOf(follower), keepAlive: true });

  let count = 0;
  let isCounting = false;
  let isOver = false;
  const loops = Array.from({ length: job.clients }, async (_, n) => {
    const client = { ...connect(follower), agent, url: urlOf(follower), lease: n + 1 };
    await call(client, paths.leaseGrant, leaseGrant({ ttl: 3600, id: client.lease }));
    const repeat = prepare(client);
    while (!isOver) {
      await repeat();
      if (isCounting) count++;
    }
  });
  const measuring = measured(job, (/** @type {boolean} */ isOn) => {
    isCounting = isOn;
    isOver = !isOn;
  });
  const [spent] = await Promise.all([measuring, ...loops]);
  return { count, ...spent };
}
