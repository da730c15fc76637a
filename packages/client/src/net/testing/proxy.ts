/** An HTTP proxy for tests. */
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import type { Duplex } from "node:stream";

/** Leads every host name to 127.0.0.1. `asked` has the target and the authorization of each request. */
export async function startProxy(status = 200) {
  const asked: string[] = [];
  const sockets: Duplex[] = [];
  const server = createServer().on("connect", ({ url = "", headers }, client: Duplex) => {
    asked.push(`${url} ${headers["proxy-authorization"] ?? ""}`.trim());
    const target = connect(Number(url.replace(/.*:/, "")), "127.0.0.1", () => {
      client.write(`HTTP/1.1 ${status} Status\r\n\r\n`);
      client.pipe(target).pipe(client);
    });
    for (const socket of [client, target]) sockets.push(socket.on("error", () => client.destroy()));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    asked,
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
