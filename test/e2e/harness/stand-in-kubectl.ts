/**
 * A program that stands in for kubectl. It asks the test's server at STAND_IN_API, and then runs `exec` on this machine, and
 * `port-forward` to the same port of loopback.
 */
import { spawnSync } from "node:child_process";
import net from "node:net";
import { json } from "node:stream/consumers";

const args = process.argv.slice(2);
const api = net.connect(Number(process.env["STAND_IN_API"]), "127.0.0.1").end(JSON.stringify(args));
const { code, stdout, stderr } = (await json(api)) as { code: number; stdout: string; stderr: string };
process.stdout.write(stdout);
process.stderr.write(stderr);
process.exitCode = code;

if (code === 0 && args.includes("exec")) {
  const [program = "", ...words] = args.slice(args.indexOf("--") + 1).map((word) => word.replace(/^\/dev\/shm/, "."));
  process.exitCode = spawnSync(program, words, { stdio: "inherit" }).status ?? 1;
}

if (code === 0 && args.includes("port-forward")) {
  const port = Number(args.at(-1)?.slice(1));
  const server = net.createServer((client) => {
    // As the real one does.
    const member = net.connect(port, "127.0.0.1").on("error", () => process.exit(1));
    client.on("error", () => member.end());
    client.pipe(member).pipe(client);
  });
  server.listen(0, "127.0.0.1", () =>
    console.log(`Forwarding from 127.0.0.1:${(server.address() as net.AddressInfo).port} -> ${port}`),
  );
}
