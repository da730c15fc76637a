/** Names a folder where a command expects a key. With ETCD_REAL_BIN, the cluster is etcd's. */
import path from "node:path";
import { expect, it } from "vitest";
import { Member, must, ourBin, type Program, realBin, run, temporaryFolder } from "../harness/processes.ts";

it("each added command names --prefix for a folder, and keeps its exit code", async () => {
  using folder = temporaryFolder("folders");
  await using member = await Member.start({ dataDir: path.join(folder.path, "data"), bin: realBin ?? ourBin });
  const options = { cwd: folder.path, env: { ETCDCTL_ENDPOINTS: member.endpoint } };
  for (const line of ["put /config/a 1", "put /config/ab 2", "snapshot save s.db"])
    await must("etcdctl", line.split(" "), options);
  const typed = (line: string) => {
    const [program, ...words] = line.split(" ");
    return run(program as Program, words, options);
  };

  const exitCodes = {
    "etcdctl export": 0,
    "etcdctl export --from=s.db": 0,
    "etcdctl get --from=s.db": 0,
    "etcdctl del --dry-run": 0,
    "etcdctl history": 1,
    "etcdctl history --from=s.db": 1,
    "etcdutl export s.db": 0,
    "etcdutl get s.db": 1,
    "etcdutl history s.db": 1,
  };
  for (const [line, code] of Object.entries(exitCodes)) {
    expect
      .soft(await typed(`${line} /config/`), line)
      .toMatchObject({ code, stdout: "", stderr: expect.stringContaining("add --prefix") });
    const { stdout, stderr } = await typed(`${line} /config/a`);
    expect.soft(stdout, line).not.toBe("");
    expect.soft(stdout + stderr, line).not.toMatch(/--prefix|\/ab/);
  }
  expect(await typed("etcdutl export s.db /absent")).toMatchObject({ code: 0, stderr: "" });
  expect(await typed("etcdctl get /config/a / --from=s.db")).toMatchObject({
    code: 0,
    stdout: "",
    stderr: "No keys found.\n",
  });
});
