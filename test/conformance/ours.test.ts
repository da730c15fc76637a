import { describe } from "vitest";
import { ourBin } from "../e2e/harness/processes.ts";
import { conformanceTests } from "./suite.ts";

describe("our tools match the recordings on our server", () => {
  conformanceTests({ etcd: ourBin, etcdctl: ourBin, etcdutl: ourBin });
});
