/** A member serves on when the other end of its log, its metrics or its traces stops reading. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net, { type AddressInfo } from "node:net";
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { expect, test } from "vitest";
import { httpRequest, Member, temporaryFolder, until } from "../harness/processes.ts";

test.skipIf(process.platform !== "linux")(
  "a member serves while nobody reads its outputs, and reports lost lines",
  async () => {
    using folder = temporaryFolder("outputs");
    const pipe = path.join(folder.path, "log");
    execFileSync("mkfifo", [pipe]);
    const reader = fs.openSync(pipe, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK);
    const sockets: net.Socket[] = [];
    const collector = net.createServer({ pauseOnConnect: true }, (socket) => sockets.push(socket));
    await once(collector.listen(0, "127.0.0.1"), "listening");
    using _open = {
      [Symbol.dispose]() {
        fs.closeSync(reader);
        collector.close();
        for (const socket of sockets) socket.destroy();
      },
    };
    await using member = await Member.start({
      dataDir: path.join(folder.path, "data"),
      flags: [
        ...[`--log-outputs=stderr,${pipe}`, "--host-whitelist=127.0.0.1"],
        ...["--experimental-enable-distributed-tracing", "--experimental-distributed-tracing-sampling-rate=1000000"],
        `--experimental-distributed-tracing-address=127.0.0.1:${(collector.address() as AddressInfo).port}`,
      ],
    });
    member.process.stderr?.pause();
    const scraper = net.connect(Number(member.endpoint.split(":")[1]), "127.0.0.1").on("error", () => {});
    sockets.push(scraper);
    scraper.write("GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".repeat(200));

    // Each refused host name is logged. Sampling admits 100 of these lines per second, which is 1.5 MB.
    await using client = await connect({ endpoints: member.endpoint });
    const headers = { host: "h".repeat(15_000) };
    const refusedBySecond = new Map<number, number>();
    await until(
      "6 MB of lines were due",
      async () => {
        for (let i = 0; i < 20; i++) {
          expect((await httpRequest(member.clientUrl, { headers })).status).toBe(421);
          const second = Math.floor(Date.now() / 1000);
          refusedBySecond.set(second, Math.min(100, (refusedBySecond.get(second) ?? 0) + 1));
          await client.put("k", i);
        }
        return [...refusedBySecond.values()].reduce((sum, count) => sum + count) > 400;
      },
      60_000,
    );
    expect(await member.isHealthy()).toBe(true);
    member.process.stderr?.resume();
    await until("the loss is reported", () => member.log.includes("dropped log lines"));
    // The named pipe is still full.
    await member.stop();
    expect(member.process.signalCode).toBe("SIGTERM");
  },
  120_000,
);
