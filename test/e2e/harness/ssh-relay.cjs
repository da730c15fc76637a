// Stands between the operator and a host's resident tools, and injects the faults that a stand-in for ssh injects into a
// session. Usage: ssh-relay.cjs OPTIONS_IN_JSON PROGRAM ARGUMENT...
//
// The options name files with a pattern, which is matched against the host's address and the words of each call.
//   lostBefore, lostAfter   the connection ends before the call, or in place of its reply. The second applies only once
//   etcdctl, etcdutl        the call of that tool fails
// `moved` maps paths of the host to their stand-ins.
const { spawn } = require("node:child_process");
const fs = require("node:fs");
const readline = require("node:readline");

const [json, program, ...args] = process.argv.slice(2);
const options = JSON.parse(json);
const child = spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] });
let lastId;

function parsed(line) {
  try {
    return JSON.parse(line) ?? {};
  } catch {
    // A password, a heartbeat or a greeting.
    return {};
  }
}

function matches(file, words) {
  if (!file || !fs.existsSync(file)) return false;
  return new RegExp(fs.readFileSync(file, "utf8"), "s").test([options.address, ...words].join(" "));
}

readline
  .createInterface(process.stdin)
  .on("close", () => child.stdin.end())
  .on("line", (line) => {
    const { id, tool, words } = parsed(line);
    if (words && matches(options.lostBefore, words)) process.exit(255);
    if (words && matches(options.lostAfter, words)) lastId = id;
    const fails = tool && matches(options[tool], words);
    const sent = fails ? JSON.stringify({ id, words: ["false"], input: "" }) : line;
    const moved = Object.entries(options.moved ?? {}).reduce((text, [from, to]) => text.replaceAll(from, to), sent);
    child.stdin.write(`${moved}\n`);
  });

readline.createInterface(child.stdout).on("line", (line) => {
  if (lastId === undefined || parsed(line).id !== lastId) return void process.stdout.write(`${line}\n`);
  fs.rmSync(options.lostAfter, { force: true });
  process.exit(255);
});

child.stdin.on("error", () => {});
process.stdout.on("error", () => process.exit(255));
child.on("close", (code) => process.stdout.write("", () => process.exit(code ?? 255)));
