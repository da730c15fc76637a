import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { expect, it } from "vitest";
import { limitPipelining, PIPELINED_REQUESTS_MAX, reserveConnection } from "./pipelining.ts";

it("limitPipelining() allows some pipelined requests and closes a connection that floods", async () => {
  let isAnswering = true;
  let started = 0;
  const server = createServer(
    limitPipelining((_request, response) => {
      started++;
      if (isAnswering) response.end("x");
    }),
  );
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const socket = connect(port, "127.0.0.1");
  socket.on("error", () => {});
  const request = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
  // Answered requests do not count.
  let text = "";
  for (let i = 1; i <= 3; i++) {
    socket.write(request.repeat(PIPELINED_REQUESTS_MAX / 2));
    while (text.split("200 OK").length - 1 < (i * PIPELINED_REQUESTS_MAX) / 2) text += (await once(socket, "data"))[0];
  }
  isAnswering = false;
  started = 0;
  const closed = once(socket, "close");
  socket.write(request.repeat(10 * PIPELINED_REQUESTS_MAX));
  await closed;
  // The others were still in the backlog when the connection was closed.
  expect(started).toBe(1);
  server.closeAllConnections();
  server.close();
});

it("reserveConnection() closes the connection at the next request, unless the response has ended", async () => {
  const answers: string[] = [];
  const server = createServer(
    limitPipelining((request, response) => {
      answers.push(request.url ?? "");
      reserveConnection(request.socket, response);
      if (request.url === "/ends") response.end("x");
      else response.write("x");
    }),
  );
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
  socket.on("error", () => {});
  const request = (path: string) => `GET ${path} HTTP/1.1\r\nHost: a\r\n\r\n`;
  for (const path of ["/ends", "/stays"]) {
    socket.write(request(path));
    await once(socket, "data");
  }
  socket.write(request("/late"));
  await once(socket, "close");
  expect(answers).toEqual(["/ends", "/stays"]);
  server.close();
});
