/** Runs the reporting commands with every data format, on more results than a person is shown. */
import path from "node:path";
import { connect } from "@etcd-ts/client";
import { AlarmAction, AlarmType, Maintenance } from "@etcd-ts/client/wire";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { parseAllDocuments } from "yaml";
import { Member, must, ourBin, realBin, run, temporaryFolder } from "../harness/processes.ts";

const COUNT = 30;
const folder = temporaryFolder("formats");
let member: Member;
const options = () => ({ cwd: folder.path, env: { ETCDCTL_ENDPOINTS: member.endpoint } });

beforeAll(async () => {
  const flags = ["--unsafe-no-fsync"];
  member = await Member.start({ dataDir: path.join(folder.path, "data"), bin: realBin ?? ourBin, flags });
  await using client = await connect({ endpoints: member.endpoint });
  for (let i = 0; i < COUNT; i++) {
    for (const key of [`/gone-${i}/a`, `/gone-${i}/b`, `/kept-${i}/a`, "/changed"]) await client.put(key, `${i}`);
    await client.kv.delete(`/gone-${i}/`, { prefix: true });
  }
  await must("etcdctl", ["backup", "run", "repository", "--once"], options());
});

afterAll(async () => {
  await member?.kill();
  folder[Symbol.dispose]();
});

async function raiseAlarm(): Promise<void> {
  await using client = await connect({ endpoints: member.endpoint });
  const { header } = await client.maintenance.status();
  const alarm = { action: AlarmAction.Activate, alarm: AlarmType.NoSpace, memberId: header?.memberId };
  await client.call(Maintenance.methods.alarm, alarm);
  onTestFinished(async () => void (await must("etcdctl", ["alarm", "disarm"], options())));
}

/** Measurements differ from run to run, and YAML has text where JSON has base64. So leaves are compared by type. */
function shapeOf(value: unknown): unknown {
  if (value === null || typeof value !== "object") return typeof value;
  return Object.entries(value).map(([name, field]) => [name, shapeOf(field)]);
}
const whole = (documents: object[]) => documents;
const fieldsOf = (documents: object[]) => documents.map((each) => Object.keys(each));

it.for([
  ["deletions --all", shapeOf, "/gone-0/"],
  ["history /changed", shapeOf, "revision"],
  ["ls / -l --depth=0", whole, "/kept-29/a"],
  ["space --top=100", shapeOf, "/kept-29/"],
  ["space recover --dry-run", shapeOf, "dbSize"],
  ["defrag --cluster --when=size>1kB", shapeOf, "dbSize"],
  ["revert --prefix / --rev=60 --dry-run", shapeOf, "mod_revision"],
  ["backup list repository", whole, "lastRevision"],
  ["backup status repository --max-age=1h", shapeOf, "ageSeconds"],
  ["backup prune repository --keep-last=1 --dry-run", whole, "keptAs"],
  ["context list", whole, "contexts"],
  ["doctor --interval=50ms", fieldsOf, "findings"],
  ["top --once --interval=500ms", fieldsOf, "members"],
] as const)("%s prints the same data as json, jsonl and yaml", async ([line, compared, text]) => {
  if (line.startsWith("space recover")) await raiseAlarm();
  const printed = async (format: string): Promise<object[]> => {
    const { stdout, stderr } = await run("etcdctl", [...line.split(" "), "-w", format], options());
    expect(stdout, stderr).toContain(text);
    if (format !== "yaml")
      return stdout
        .trimEnd()
        .split("\n")
        .map((each) => JSON.parse(each));
    const documents = [...parseAllDocuments(stdout)];
    expect(documents.flatMap(({ errors }) => errors)).toEqual([]);
    return documents.map((each) => each.toJS());
  };
  const json = compared(await printed("json"));
  for (const format of ["jsonl", "yaml"]) expect(compared(await printed(format)), format).toEqual(json);
});
