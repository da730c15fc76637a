import { expect, it } from "vitest";
import { manualPages } from "./archives/linux/manual-pages.ts";

it("the manual pages name neither the stock tools nor their completion files in advice", () => {
  const pages = manualPages();
  expect(pages["etcdctl-ts"]).toContain('/_etcdctl\\-ts"');
  expect(pages["etcdutl-ts"]).toContain('/_etcdutl\\-ts"');
  expect(pages["etcdctl-ts"]).toContain("(use etcdutl\\-ts)");
});
