import { describe } from "vitest";
import { ourBin, realBin, recordedBin } from "../e2e/harness/processes.ts";
import type { Case } from "./case.ts";
import { conformanceTests } from "./suite.ts";

const isOfEtcdctl = ({ name }: Case): boolean => !name.startsWith("utl-");
const [real, recorded] = [realBin ?? "", recordedBin ?? ""];

describe.skipIf(!real)("our etcdctl matches the recordings on the real server", () => {
  conformanceTests({ etcd: real, etcdctl: ourBin, etcdutl: real }, isOfEtcdctl);
});

describe.skipIf(!recorded)("the real etcdctl matches the recordings on our server", () => {
  conformanceTests({ etcd: ourBin, etcdctl: recorded, etcdutl: recorded }, isOfEtcdctl);
});

describe.skipIf(!recorded)("the originals match their recordings", () => {
  conformanceTests({ etcd: recorded, etcdctl: recorded, etcdutl: recorded });
});
