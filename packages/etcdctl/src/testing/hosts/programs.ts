// The programs of a host in memory. Any other one fails the test, so nothing can run on a host unnoticed.
import { hash } from "node:crypto";
import os from "node:os";
import { zstdDecompressSync } from "node:zlib";
import { RECEIVE_ARGUMENT, SHA256_ARGUMENT, STEP_ARGUMENT } from "@etcd-ts/cli/operations";
import type { Result } from "../../hosts/execute.ts";
import type { FakeCluster } from "./cluster.ts";
import type { FakeHost } from "./host.ts";
import { takeStep } from "./restore-steps.ts";
import { failure, runEtcdctl, success } from "./tools.ts";

export interface Call {
  readonly cluster: FakeCluster;
  readonly host: FakeHost;
  /** Returns the whole input. */
  read(): Promise<Buffer>;
  readonly hasLogin?: boolean;
  readonly write: ((stdout: string) => void) | undefined;
}

type Program = (call: Call, args: string[]) => Result | Promise<Result>;

const succeedsIf = (condition: boolean): Result => (condition ? success() : failure());

function stopEtcd({ cluster, host }: Call): void {
  if (host.process && host.stubborn !== "etcd") cluster.stop(host);
}

function stopUnit(call: Call, name: string): void {
  const { cluster, host } = call;
  const unit = host.units.get(name);
  for (const other of unit?.["RequiredBy"]?.split(" ") ?? []) stopUnit(call, other);
  if (!unit || !host.isActive(name)) return;
  if (name === "etcd") stopEtcd(call);
  else unit["ActiveState"] = "inactive";
  cluster.happen(`stop ${name} on ${host.address}`);
}

export function startUnit({ cluster, host }: Pick<Call, "cluster" | "host">, name: string): void {
  if (host.isActive(name) || host.isBlocked(name)) return;
  if (name !== "etcd") host.unit(name)["ActiveState"] = "active";
  if (name === "kubelet") host.containers?.add("kube-apiserver");
  if (/^(?:etcd|kubelet)$/.test(name) && !host.process) cluster.launch(host);
  cluster.happen(`start ${name} on ${host.address}`);
}

function showUnit(host: FakeHost, name: string): string {
  const properties = {
    Id: `${name}.service`,
    LoadState: host.units.has(name) ? "loaded" : "not-found",
    NeedDaemonReload: host.unitEdit ? "yes" : "no",
    ...host.units.get(name),
    ActiveState: host.isActive(name) ? "active" : "inactive",
  };
  return Object.entries(properties).reduce((all, [key, value]) => `${all}${key}=${value}\n`, "");
}

const systemctl: Program = (call, [verb, ...args]) => {
  const { cluster, host } = call;
  const names = args.filter((word) => !word.startsWith("-")).map((name) => name.replace(/\.service$/, ""));
  const [name = ""] = names;
  if (verb === "show") return success(showUnit(host, name));
  if (verb === "list-units") {
    const pattern = new RegExp(`^${name.replaceAll("*", ".*")}$`);
    return success([...host.units.keys()].flatMap((each) => (pattern.test(each) ? `${each}.service\n` : [])).join(""));
  }
  if (verb === "start" && host.units.get(name)?.["LoadState"] !== undefined) return failure();

  if (verb === "stop") for (const each of names) stopUnit(call, each);
  if (verb === "start") for (const each of names) startUnit(call, each);
  if (verb === "enable") host.unit(name)["UnitFileState"] = "enabled";
  if (verb === "reboot") host.bootId += "+";
  if (verb === "daemon-reload") {
    host.unitEdit?.();
    host.unitEdit = undefined;
  }
  if (verb === "enable" || verb === "reboot") cluster.happen(`${verb} ${host.address}`);
  return success();
};

const crictl: Program = (call, [verb, ...args]) => {
  const { host } = call;
  const all = [...(host.containers ?? []), ...(host.process ? ["etcd"] : [])];
  if (verb === "ps") return success(all.filter((name) => new RegExp(args[2] ?? "").test(name)).join("\n"));
  const name = args.at(-1) ?? "";
  if (name === "etcd") stopEtcd(call);
  else if (name !== host.stubborn) host.containers?.delete(name);
  return success();
};

const kubectl: Program = ({ host }, args) => {
  if (args.includes("--raw=/readyz")) return succeedsIf(host.isApiServerReady && host.process !== undefined);
  return success(JSON.stringify({ metadata: { labels: { "node-role.kubernetes.io/control-plane": "" } } }));
};

const holdLock: Program = async ({ host, read, write }) => {
  if (host.lock) return { ...failure(), code: 75 };
  const loss = Promise.withResolvers<void>();
  host.lock = { lose: loss.resolve };
  write?.("etcd-ts-lock-held\n");
  await Promise.race([read(), loss.promise]);
  host.lock = undefined;
  return success();
};

/** The hook of its event does the command's work. One that begins with `echo` prints the rest, and `false` fails. */
const runOperatorCommand: Program = ({ cluster, host, write }, [, command = ""]) => {
  cluster.happen(`${command} on ${host.address}`);
  const stdout = `${command.startsWith("echo ") ? command.slice(5) : ""}\netcd-ts-exit-code ${Number(command === "false")}\n`;
  write?.(stdout);
  return success(stdout);
};

function store({ host }: Call, file: string, content: string): Result {
  host.files.set(file, content);
  return success();
}

function remove({ host }: Call, files: readonly string[]): Result {
  for (const file of files) host.files.delete(file);
  return success();
}

const setBlocks: Program = (call, [assertion = "", own, content = "", ...kept]) => {
  const { files } = call.host;
  const before = JSON.stringify([...files]);
  for (const [file, text] of files) {
    const isLifted = file.endsWith(".conf") && (file === own || text.split("\n").includes(assertion));
    if (isLifted && !kept.includes(file)) files.delete(file);
  }
  for (const file of content === "" ? [] : kept) files.set(file, content);
  return JSON.stringify([...files]) === before ? success() : systemctl(call, ["daemon-reload"]);
};

/** Shell programs, by a part of their text. */
const SCRIPTS: Readonly<Record<string, Program>> = {
  "etcd-ts-lock-held": holdLock,
  "recovery-*.json": ({ host }) =>
    success(
      [...host.files]
        .flatMap(([file, text]) => (/\/(?:recovery-.*|plan)\.json$/.test(file) ? `${file}\n${text}\n` : []))
        .join(""),
    ),
  "etcd-ts-blocked.conf": setBlocks,
  'ln -f "$1" "$2"': (call, [from = "", to = ""]) => {
    const content = call.host.files.get(from);
    return content === undefined ? failure() : store(call, to, content);
  },
  "-cnewer": ({ host }) => success(host.unitEdit ? "/etc/systemd/system/etcd.service" : ""),
  "member.replaced-partial": ({ cluster, host }, [, , copy = ""]) => {
    cluster.copyData(host, copy);
    return success();
  },
  'export "$l': (call, args) => runProgram({ ...call, hasLogin: true }, args),
  "etcd-ts-exit-code": runOperatorCommand,
  "df -Pk": ({ host }) => success(`disk 0 0 ${host.freeKb}`),
  'cat >"$1"': async (call, [file = ""]) => store(call, file, String(await call.read())),
  '"$@" >"$file"': async (call, [file = "", program = "", ...args]) => {
    const saved = program === "cat" ? success(String(await call.read())) : await runProgram(call, [program, ...args]);
    return saved.code === 0 ? store(call, file, saved.stdout) : saved;
  },
  '>"$1.new"': (call, [file = "", , content = ""]) => store(call, file, content),
  'rm -f "$1"': (call, [file = ""]) => remove(call, [file]),
  "BEGIN CERTIFICATE": ({ host }, [file = ""]) => success(host.files.get(file)),
  'rm -rf "$1"': () => success(),
  'flock "$1" rm': (call, [, ...files]) => remove(call, files),
  "ls -t": () => success(),
  "chown --": () => success(),
};

const PROGRAMS: Readonly<Record<string, Program>> = {
  systemctl,
  crictl,
  kubectl,
  "etcdctl-ts": ({ cluster, host, hasLogin = false }, args) => runEtcdctl({ cluster, host, hasLogin }, args),
  async "etcdutl-ts"(call, args) {
    const { cluster, host } = call;
    const [command, file = ""] = args;
    if (command === RECEIVE_ARGUMENT) return store(call, file, String(zstdDecompressSync(await call.read())));
    if (command === SHA256_ARGUMENT) return success(hash("sha256", host.files.get(file) ?? ""));
    if (host.system) return failure();
    return command === STEP_ARGUMENT ? takeStep(call, JSON.parse(file), args.slice(2)) : cluster.etcdutl(host, args);
  },
  etcdutl: () => failure(),
  "/usr/bin/etcd": ({ host }) => success(`etcd Version: ${host.version}\n`),
  sh(call, [, script = "", , ...args]) {
    const [, program] = Object.entries(SCRIPTS).find(([part]) => script.includes(part)) ?? [];
    if (!program) throw new Error(`a host has no script ${script}`);
    return program(call, args);
  },
  env: (call, args) => runProgram(call, args.slice(args.findIndex((word) => !/^(?:-u|[A-Z_]+(?:=.*)?)$/.test(word)))),
  flock: (call, args) => runProgram(call, args.slice(args[0] === "-n" ? 2 : 1)),
  timeout: (call, args) => runProgram(call, args.slice(1)),
  cat({ host }, args) {
    const file = args.at(-1) ?? "";
    const content = file.endsWith("/boot_id") ? host.bootId : host.files.get(file);
    return content === undefined ? failure() : success(content);
  },
  stat: ({ host }, args) => success(host.files.get(`${args.at(-1)} stat`)),
  rm: remove,
  mkdir: () => success(),
  realpath: (_, args) => success(args.slice(2).join("\n")),
  test: ({ host }, args) => succeedsIf(args.some((word) => host.files.has(word))),
  uname: ({ host }) => success(host.system ?? `${os.type()} ${os.machine()}`),
  date: ({ host }) => success(String(Math.floor((Date.now() + host.clockAheadMs) / 1000))),
  journalctl: ({ host }) => success(host.exitsWith ?? host.journal),
  pg_controldata: ({ host }) => success(host.files.get("/pg/control")),
  du: () => success("1000\tsnap\n1000\twal\n"),
  find: ({ host }) => success(host.files.get("owned by root")),
  printenv: () => failure(),
  tail: () => success(),
  true: () => success(),
};

export function runProgram(call: Call, [name = "", ...args]: readonly string[]): Result | Promise<Result> {
  const program = PROGRAMS[name];
  if (!program) throw new Error(`a host has no program ${name}`);
  return program(call, args);
}
