import { once } from "node:events";
import net from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { diagnoseAll } from "./diagnose.ts";

test("a frozen member with TLS is reported as silent, without blaming a certificate", async () => {
  const server = net.createServer((socket) => socket.on("error", () => {}).resume()).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const endpoint = `https://127.0.0.1:${(server.address() as net.AddressInfo).port}`;
  expect(await diagnoseAll([endpoint], { skipVerify: true })).toMatchObject([{ step: "time-out" }]);
});
