import { once } from "node:events";
import fs from "node:fs";
import http2 from "node:http2";
import os from "node:os";
import path from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Connection } from "../bench/generator/connection.mjs";
import { makeCertificate } from "../bench/side-by-side/servers.mjs";

// The certificates need openssl, which the quick tests must do without.
it("the benchmark trusts the next round's certificate at the same path", { tags: ["slow"] }, async () => {
  const dir = fs.mkdtempSync(path.join(os.tmpdir(), "etcd-bench-"));
  onTestFinished(() => fs.rmSync(dir, { recursive: true }));
  for (let round = 0; round < 2; round++) {
    const tls = makeCertificate(dir);
    const server = http2.createSecureServer({ cert: fs.readFileSync(tls.certFile), key: fs.readFileSync(tls.keyFile) });
    onTestFinished(() => void server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const opened = Connection.open({ host: "127.0.0.1", port: server.address().port, tls });
    await expect(opened).resolves.toBeInstanceOf(Connection);
    (await opened).close();
  }
});
