import path from "node:path";
import { expect, it } from "vitest";
import { Inspector, inspectable } from "./inspector.ts";
import { Member, temporaryFolder } from "./processes.ts";

it("Inspector rejects pending and later requests when its process dies", async () => {
  using folder = temporaryFolder("inspector");
  await using member = await Member.start({ dataDir: path.join(folder.path, "d"), env: inspectable });
  using inspector = await Inspector.open(member);
  member.process.kill("SIGKILL");
  // The first request is sent before the socket reports that it has closed.
  await expect(inspector.liveMegabytes()).rejects.toThrow("the connection to the inspector is closed");
  await expect(inspector.liveMegabytes()).rejects.toThrow("the connection to the inspector is closed");
});
