/** The manual's cron jobs on stock members. cron mails whatever a job prints. */
import fs from "node:fs";
import { expect, it } from "vitest";
import { followAdvice } from "../harness/advice.ts";
import { Member, realBin, temporaryFolder } from "../harness/processes.ts";

const NIGHTLY = { page: "docs/operating/nightly-backup.md" };
/** Runs the command on this machine. */
const SSH = '#!/bin/sh\nexec sh -c "$2"\n';

it.skipIf(!realBin)("the nightly job and the check of its age print something only if they fail", async () => {
  using folder = temporaryFolder("nightly");
  const cwd = folder.path;
  await using member = await Member.start({ bin: realBin!, dataDir: `${cwd}/data` });
  const options = { cwd, env: { HOME: cwd, XDG_CONFIG_HOME: `${cwd}/.config`, PATH: cwd } };
  const job = (only: RegExp, code: number) => followAdvice(NIGHTLY, { ...options, only, exitCodes: [code] });
  const values = { "--from kubeadm": `--endpoints ${member.endpoint}` };
  await followAdvice(NIGHTLY, { ...options, only: /context add/, values });

  fs.writeFileSync(`${cwd}/ssh`, "#!/bin/sh\necho no route to host >&2; exit 255\n", { mode: 0o755 });
  expect(await job(/ssh/, 1)).toContain("no route to host");
  expect(await job(/find/, 1)).toContain("No etcd snapshot");

  fs.writeFileSync(`${cwd}/ssh`, SSH);
  expect(await job(/ssh|find/, 0)).toBe("");

  const saved = fs.readdirSync(cwd).find((name) => /^etcd-\w+\.gz$/.test(name));
  const yesterday = new Date(Date.now() - 25 * 3_600_000);
  fs.utimesSync(`${cwd}/${saved}`, yesterday, yesterday);
  expect(await job(/find/, 1)).toContain("No etcd snapshot");
});
