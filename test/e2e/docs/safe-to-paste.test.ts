/** People paste runbooks during an outage, so a page may show a destructive command only where its task needs it. */
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { indentedScript } from "../harness/advice.ts";
import { codeBlocks, runbooks } from "../harness/doc-blocks.ts";
import { repoRoot, temporaryFolder } from "../harness/processes.ts";

const DESTRUCTIVE =
  /(?:^|[\s;&|(])(?:rm|kill|pkill|killall|dd|truncate|shred)\s|\b(?:etcdctl|as \w+)\b[^|#]*\s(?:put|del|compaction|member remove|lease revoke)\b/;

/** The commands that are needed, by page. */
const NEEDED: Record<string, string[]> = {
  // The rehearsal starts a cluster of its own, and points etcdctl at it in the same block.
  "server/deploy.md": [
    "etcdctl-ts put /_etcd/registry/TOKEN/_config/size 3",
    "etcdctl-ts put /config/color blue",
    "kill -9 $MEMBERS && wait $MEMBERS || true",
    "rm -r data/b data/c",
  ],
  // The file has the ID of the member that the same line has replaced.
  "operating/containers.md": [
    'restore() { line=$(grep -e "--name etcd-$1 " commands.txt) && on $1 "$line && rm -f $DATA/member_id $DATA/new_member_envs $DATA/../member_removal.log"; }',
    'restore() { line=$(grep -e "--name $1 " commands.txt) && on $1 "$line && rm -f $DATA/member_id $DATA/new_member_envs $DATA/../member_removal.log"; }',
  ],
  // The step before it saves the history.
  "operating/space.md": [
    `etcdctl-ts compaction "$(etcdctl-ts endpoint status -w fields | awk '/"Revision"/ {print $3; exit}')"`,
  ],
  // An earlier step of the page has written the file.
  "server/moving.md": ["rm -f /etc/systemd/system/etcd.service.d/program.conf' 10.0.0.1 10.0.0.2 10.0.0.3"],
};

/** Returns the lines of fenced and of indented blocks. */
function commands(text: string) {
  const blocks = [...text.matchAll(/^ *```\w*\n([\s\S]*?)^ *```$|^ {4}(.*)$/gm)];
  return blocks.flatMap(([, fenced, indented]) => (fenced ?? indented ?? "").split("\n")).map((line) => line.trim());
}

const folder = path.join(repoRoot, "docs");

it.each(runbooks())("%s shows no destructive command that its task does not need", (page) => {
  const text = fs.readFileSync(path.join(folder, page), "utf8");
  expect(text).not.toContain("<details>");
  expect(commands(text).filter((line) => DESTRUCTIVE.test(line))).toEqual(NEEDED[page] ?? []);
});

// The image has the tools under etcd's names.
it.each(runbooks().filter((page) => page !== "operating/containers.md"))("%s names the installed tools", (page) => {
  const lines = commands(fs.readFileSync(path.join(folder, page), "utf8"));
  expect(lines.filter((line) => /\betcd[cu]tl [a-z-]/.test(line))).toEqual([]);
});

it("the restores of containers.md end at the first failure, and then start no member", () => {
  const lines = commands(fs.readFileSync(path.join(folder, "operating/containers.md"), "utf8"));
  const steps = lines.filter((line) => /^(each|restore)\(\)|each restore/.test(line));
  const programs = "grep() { :; }; on() { echo on $1; false; }; docker() { echo $1; }; kubectl() { echo $1; }";
  expect(String(spawnSync("bash", ["-c", [programs, ...steps].join("\n")]).stdout)).toBe("on 0\nstop\non etcd1\n");
});

it.each([
  [
    "/etc/default/etcd",
    "ETCD_NAME=a\nETCD_QUOTA_BACKEND_BYTES=1\n",
    "ETCD_NAME=a\nETCD_QUOTA_BACKEND_BYTES=8589934592\n",
  ],
  [
    "/etc/kubernetes/manifests/etcd.yaml",
    "    - etcd\n    - --name=a\n",
    "    - etcd\n    - --quota-backend-bytes=8589934592\n    - --name=a\n",
  ],
])("the edit of %s in restart.md is safe to repeat", (file, before, after) => {
  using work = temporaryFolder("setting");
  const copy = path.join(work.path, "settings");
  fs.writeFileSync(copy, before);
  const script = indentedScript("docs/operating/restart.md", new RegExp(file))
    .replace("etcdctl-ts cluster restart --run", "sh -c")
    .replaceAll(file, copy);

  expect(spawnSync("sh", ["-ec", script.repeat(2)]).status).toBe(0);
  expect(fs.readFileSync(copy, "utf8")).toBe(after);
});

it("stop_etcd stops no ready member without a snapshot or a claim", () => {
  const [, functions] = codeBlocks("docs/operating/containers.md", "bash");
  const stop = (failing: string, before = "") => {
    const kubectl = `kubectl() { case "$*" in ${failing}) return 1;; *readyReplicas*) echo 3;; scale*) echo scaled;; esac; }`;
    const script = [functions, kubectl, 'etcdctl() { kubectl "$@"; }', "tools_pod() { :; }", before, "stop_etcd"];
    return String(spawnSync("bash", ["-c", script.join("\n")]).stdout).includes("scaled");
  };

  expect([stop("*snapshot*"), stop("*pvc*")]).toEqual([false, false]);
  expect([stop("*snapshot*", "SKIP_SNAPSHOT=yes"), stop("nothing")]).toEqual([true, true]);
});

it.each([
  ["operating/replace-member.md", /no member down.*4\. Run \[`cluster restart`/s],
  ["operating/containers.md", /all other members are healthy.*\n+```bash\ndocker stop etcd1 &&/],
  ["operating/defragment.md", /no other member is down.*\n+```sh\nsystemctl stop/],
  ["operating/space.md", /a voter runs, but.*Leave it running.*\n.*Remove it only if/],
  ["operating/tls-and-auth.md", /cluster restart.*Run that command after each step.*until all members have restarted/s],
  ["operating/upgrade-etcd.md", /zombie.*cluster restart/],
  ["server/moving.md", /To abort it.*\(\.\.\/operating\/restart\.md\)/],
  ["operating/salvage.md", /no other member is down.*start it again.*\n+Stop the member/],
])("%s keeps its reader from taking a second member out of service", (page, guard) => {
  expect(fs.readFileSync(path.join(folder, page), "utf8")).toMatch(guard);
});

it.each([
  "operating/replace-member.md",
  "operating/containers.md",
  "operating/defragment.md",
  "server/moving.md",
  "operating/without-ssh.md",
  "operating/salvage.md",
])("%s uses the shared check before it stops a member", (page) => {
  const text = fs.readFileSync(path.join(folder, page), "utf8");
  expect(text).toContain("slow-cluster.md#check-before-you-stop-a-member");
});

it.each([
  ["operating/containers.md", "stop_etcd && on 0"],
  ["operating/containers.md", "on etcd1 "],
  ["operating/keys.md", "`import` also reads"],
  ["operating/deletions.md", "If your application still"],
  ["operating/without-ssh.md", "The report ends with two restore commands"],
  ["operating/restore-kubernetes.md", "Each node needs"],
  ["operating/without-ssh.md", "Then continue with [step 4]"],
  ["operating/salvage.md", "Run the restore command from the report"],
  ["operating/deletions.md", "If the preview is right"],
])("%s warns of old leader keys in the section before %j", (page, step) => {
  const text = fs.readFileSync(path.join(folder, page), "utf8");
  const [before, after] = text.split(step);
  expect(after).toBeDefined();
  expect(before?.split(/^##+ /m).at(-1)).toContain("#leader-keys-and-locks");
});

it.each(["server/moving.md", "operating/without-ssh.md"])(
  "%s has a check that also finds a stopped member on loopback",
  (page) => {
    expect(fs.readFileSync(path.join(folder, page), "utf8")).toContain("#check-members-that-listen-only-on-loopback");
  },
);
