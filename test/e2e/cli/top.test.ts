/** Tests `etcdctl top` on a pseudo-terminal created by util-linux's `script`. Skipped if that is not installed. */
import path from "node:path";
import { expect, test } from "vitest";
import { ctl, launchAt, allocateMembers } from "../harness/cluster.ts";
import { ourBin, temporaryFolder, until } from "../harness/processes.ts";
import { hasScript, Terminal } from "../harness/terminal.ts";

const etcdctl = path.join(ourBin, "etcdctl");
const RESTORED = "\x1b[?7h\x1b[?25h\x1b[?1049l";
const HELP_LINE = "q quit ";

test.skipIf(!hasScript)(
  "top shows writes, and members that fail and return, and restores the terminal on q, SIGTSTP and SIGTERM",
  async () => {
    using folder = temporaryFolder("top");
    const configs = await allocateMembers(folder.path, [ourBin, ourBin]);
    const [firstConfig, secondConfig] = configs as [(typeof configs)[0], (typeof configs)[0]];
    await using first = await launchAt(firstConfig, configs);
    await using second = await launchAt(secondConfig, configs);
    await Promise.all([first.ready(), second.ready()]);
    const top = `'${etcdctl}' --endpoints=${first.endpoint} top --interval=500ms`;
    const env = { NO_COLOR: "1" };

    const screen = new Terminal(["sh", "-c", `${top} && stty -a`], env);
    await screen.waitFor("2 of 2 members answer, leader m");
    await until("the writes are on the screen", async () => {
      await ctl(first, "put", "/jobs/1", "x");
      return /\d +\d+ B +\/jobs\/\r?\n/.test(screen.shown);
    });
    await second.kill();
    await screen.waitFor(/1 of 2 members answer.*m1 does not answer \(for \d+s\): connection refused/s);
    await using _again = await launchAt(secondConfig, configs);
    await screen.waitFor(/m1 does not answer.*2 of 2 members answer, leader m/s);
    await screen.answer(HELP_LINE, "q");
    expect(await screen.end()).toBe(0);
    expect(screen.shown.split(RESTORED)[1]).toMatch(/ icanon /);

    const signalled = new Terminal(["sh", "-c", `echo "pid $$ "; exec ${top}`], env);
    await signalled.waitFor(HELP_LINE);
    const pid = Number(/pid (\d+) /.exec(signalled.shown)?.[1]);
    // The process group is orphaned (no shell could resume it), so SIGTSTP does not stop the process.
    process.kill(pid, "SIGTSTP");
    await until("the screen is drawn again", () => signalled.shown.split(RESTORED)[1]?.includes(HELP_LINE));
    process.kill(pid, "SIGTERM");
    await signalled.end();
    expect(signalled.shown.endsWith(RESTORED)).toBe(true);
  },
);
