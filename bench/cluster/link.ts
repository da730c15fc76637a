/**
 * One end of a link between two network namespaces, which meet at Unix sockets: `link.ts END FOLDER ROUND_TRIP_MS`.
 * The end `operator` takes the hosts' addresses, and the end `hosts` connects to the real ones.
 */
import { once } from "node:events";
import { relayTo } from "../relay.ts";

const [end, folder, roundTripMs] = process.argv.slice(2);
for (const host of ["10.0.0.1", "10.0.0.2", "10.0.0.3"]) {
  for (const port of [22, 2379, 2380]) {
    const socket = { path: `${folder}/${host}-${port}` };
    const [from, to] = end === "operator" ? [{ host, port }, socket] : [socket, { host, port }];
    await once(relayTo(to, Number(roundTripMs) / 2).listen(from), "listening");
  }
}
console.log();
process.stdin.resume().on("end", () => process.exit());
