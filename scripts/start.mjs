// `npm start`: installs and builds if necessary, then runs the server in this process with its defaults (data in
// ./default.etcd, clients on http://localhost:2379). Arguments are passed to the server: npm start -- --name x
import path from "node:path";
import { pathToFileURL } from "node:url";
import { ensure, root } from "./ensure.mjs";
import { startServer } from "../packages/etcd-ts/src/first-screen.mjs";

try {
  ensure();
} catch (error) {
  process.stderr.write(`etcd-ts: ${error.message}\n`);
  process.exit(1);
}
const etcdctl = process.platform === "win32" ? "node bin/etcdctl" : "bin/etcdctl";
await startServer(pathToFileURL(path.join(root, "dist", "etcd.cjs")).href, etcdctl);
