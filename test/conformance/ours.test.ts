import { describe } from "vitest";
import { ourBin } from "../e2e/harness/processes.ts";
import { dependsOnTime } from "./case.ts";
import { conformanceTests } from "./suite.ts";

describe("our tools match the recordings on our server", () => {
  conformanceTests({ etcd: ourBin, etcdctl: ourBin, etcdutl: ourBin }, (each) => !dependsOnTime(each));
});
