// Reads the settings with which a program runs, or will start: those of a process, a unit or a static pod.
import fs from "node:fs";
import path from "node:path";
import { decodeText, readSmallFile } from "@etcd-ts/client/text";
import { isSameFile } from "@etcd-ts/formats/disk-space";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { parseYamlAsText } from "@etcd-ts/formats/yaml";
import { fieldAt, isObject, type KubernetesJson, listAt, textAt } from "@etcd-ts/kubernetes";
import { flagsOf } from "../members/etcd-flags.ts";
import { SETTINGS_FILE_BYTES_MAX } from "../limits.ts";
import type { Setting, SettingsAnswer } from "../hosts/settings.ts";
import type { Unit } from "../hosts/systemd.ts";
import { readProc, readProcLink } from "./processes.ts";
import { commandOf, parseEnvironmentFile, splitWords } from "./systemd-syntax.ts";

const SECTIONS: Readonly<Record<string, string>> = {
  "client-transport-security": "",
  "peer-transport-security": "peer-",
};
/** That of the npm package, and that of the server's archive. Both pass their arguments on. */
const OUR_LAUNCHER = /^#!.*\n(?:\/\/ Runs etcd in this process|# Runs etcd on the Node in lib\/)/;
/** Where systemd looks for a program without a path. */
const PROGRAM_FOLDERS = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
const RUNTIME_FILE = /^(?:\/var)?\/run\//;
const FORCE_IN_SCRIPT = /^[^#\n]*force[-_]new[-_]cluster(?!=["']?(?:false|0))/im;

type Text = Omit<Setting, "path">;

interface Start {
  readonly program: string;
  readonly args: readonly string[];
  /** Where the arguments are written. */
  readonly origin: string;
  readonly variables: ReadonlyMap<string, Text>;
  /** Returns where the host has a file that the program names. */
  onHost(file: string): string;
}

function readAs<T>(file: string, parse: (bytes: Uint8Array) => T): T {
  try {
    return parse(readSmallFile(file, SETTINGS_FILE_BYTES_MAX));
  } catch (error) {
    throw new Error(`cannot read ${file}: ${errnoText(error)}`, { cause: error });
  }
}

const readYaml = (file: string): KubernetesJson => readAs(file, (bytes) => parseYamlAsText(decodeText(bytes)));

/** Returns null if the file cannot be read. */
export function yaml({ file }: { readonly file: string }): KubernetesJson {
  try {
    return readYaml(file);
  } catch {
    return null;
  }
}

const variablesIn = ({ variables }: Start, prefix: string): [string, Text][] =>
  [...variables]
    .filter(([name, { value }]) => name.startsWith(prefix) && name === name.toUpperCase() && value !== "")
    .map(([name, text]) => [name.slice(prefix.length).toLowerCase().replaceAll("_", "-"), text]);

function keysIn(map: KubernetesJson, origin: string, prefix = ""): [string, Text][] {
  return Object.entries(isObject(map) ? map : {}).flatMap(([written, value]): [string, Text][] => {
    const key = written.toLowerCase();
    if (Object.hasOwn(SECTIONS, key)) return keysIn(value, origin, SECTIONS[key]);
    if (value === null || isObject(value)) return [];
    return [[prefix + key.replace(/^allowed-/, "cert-allowed-"), { value: String(value), origin }]];
  });
}

const placed = ({ onHost }: Start, all: [string, Text][]): Record<string, Setting> =>
  Object.fromEntries(all.map(([name, text]) => [name, { ...text, path: onHost(text.value) }]));

/** Returns those of the flags and variables. Reads no file. */
export function settingsOnCommandLine(start: Start): SettingsAnswer {
  const flags = flagsOf(start.args).map(([name, value]): [string, Text] => [name, { value, origin: start.origin }]);
  // Even an empty variable counts.
  const names = flags.map(([name]) => `ETCD_${name.toUpperCase().replaceAll("-", "_")}`);
  const shadowed = [...start.variables].filter(([name]) => names.includes(name));
  return {
    program: start.program,
    ofEtcdctl: placed(start, variablesIn(start, "ETCDCTL_")),
    entries: placed(start, [...variablesIn(start, "ETCD_"), ...flags]),
    shadowed: shadowed.map(([name, { origin }]) => `${name} in ${origin}`),
  };
}

/** With a configuration file, etcd ignores all other flags and variables. */
function interpret(start: Start): SettingsAnswer {
  const given = settingsOnCommandLine(start);
  const config = given.entries["config-file"];
  if (!config) return given;

  const known = { program: given.program, ofEtcdctl: given.ofEtcdctl };
  try {
    const entries = { ...placed(start, keysIn(readYaml(config.path), config.path)), "config-file": config };
    return { ...known, entries, configChangedMs: fs.statSync(config.path).mtimeMs };
  } catch (error) {
    return { ...known, entries: {}, doubt: errnoText(error), isUnreadable: true };
  }
}

function ofProcess(pid: number): SettingsAnswer {
  const [program = "", ...args] = readProc(pid, "cmdline").split("\0").slice(0, -1);
  const origin = `the process ${pid}`;
  const onHost = (file: string): string => {
    const inside = path.resolve(readProcLink(pid, "cwd"), file);
    const throughProc = `/proc/${pid}/root${inside}`;
    return isSameFile(inside, throughProc) || !fs.existsSync(throughProc) ? inside : throughProc;
  };
  const variables = assignmentsIn(readProc(pid, "environ").split("\0"), origin);
  const startedMs = startOf(pid);
  const isReplaced = readProcLink(pid, "exe").endsWith(" (deleted)");
  return { ...interpret({ program, args, origin, variables: new Map(variables), onHost }), startedMs, isReplaced };
}

/** The kernel counts hundredths of a second since the boot. */
function startOf(pid: number): number {
  const ticksOf = (each: number | "self"): number => Number(readProc(each, "stat").split(") ").at(-1)?.split(" ")[19]);
  return performance.timeOrigin - 10 * (ticksOf("self") - ticksOf(pid));
}

const assignmentsIn = (words: readonly string[], origin: string): [string, Text][] =>
  words.map((word) => [word.split("=")[0] ?? "", { value: word.replace(/^[^=]*=?/, ""), origin }]);

const filesMatching = (pattern: string): string[] => (/[*?]/.test(pattern) ? fs.globSync(pattern).sort() : [pattern]);

/** Returns the text of a shell script, and whether the program is known to be etcd. A name alone proves nothing. */
function identify(program: string): { readonly script?: string; readonly isEtcd?: boolean } {
  try {
    const bytes = fs.readFileSync(path.resolve("/", program));
    const head = bytes.toString("utf8", 0, SETTINGS_FILE_BYTES_MAX);
    const isEtcd = head.startsWith("\x7fELF") ? bytes.includes("etcd Version: ") : OUR_LAUNCHER.test(head);
    if (!isEtcd && /^#!.*sh\b/.test(head)) return { script: head };
    return { isEtcd: isEtcd && path.basename(program).startsWith("etcd") };
  } catch {
    return {};
  }
}

/** Returns what only the start itself will tell: a variable that systemd supplies, or a file that is written for it. */
function unknownUntilStart(unit: Unit, variables: ReadonlyMap<string, Text>): string | undefined {
  // A word such as $DAEMON_ARGS is usually just unset.
  const names = [...unit.execStart.matchAll(/\$\{(\w+)\}|\$(\w+_DIRECTORY)\b/g)].map(([, a, b]) => a ?? b ?? "");
  const supplied = names.find((name) => !variables.has(name));
  if (supplied !== undefined) return `$${supplied}`;
  return unit.environmentFiles.find((file) => RUNTIME_FILE.test(file) && !filesMatching(file).some(fs.existsSync));
}

function ofUnit(unit: Unit): SettingsAnswer {
  const origin = `the unit ${unit.name}`;
  const variables = new Map(assignmentsIn(splitWords(unit.environment), origin));
  for (const file of unit.environmentFiles.flatMap(filesMatching).filter((each) => fs.existsSync(each))) {
    for (const [name, value] of readAs(file, (bytes) => parseEnvironmentFile(Buffer.from(bytes).toString())))
      variables.set(name, { value, origin: file });
  }
  const unset = splitWords(unit.unsetEnvironment);
  for (const [name, { value }] of variables)
    if (unset.includes(name) || unset.includes(`${name}=${value}`)) variables.delete(name);
  const [named = "", ...args] = commandOf(unit.execStart, (name) => variables.get(name)?.value ?? "");
  const program = named && (PROGRAM_FOLDERS.map((folder) => path.resolve(folder, named)).find(fs.existsSync) ?? named);
  const expanded = [...unit.execStart.matchAll(/\$\{?(\w+)/g)].flatMap(([, name = ""]) => variables.get(name) ?? []);
  const origins = new Set([origin, ...expanded.map((each) => each.origin)]);
  const onHost = (file: string): string => path.resolve(unit.workingDirectory || "/", file);
  const start = { program, args, origin: [...origins].join(" or "), variables, onHost };

  const { script, isEtcd } = identify(program);
  const isDirect = script === undefined && /^(?:etcd|kube-apiserver)/.test(path.basename(program));
  const unknown = unknownUntilStart(unit, variables);
  if (isDirect && !unit.hasOwnRoot && unknown === undefined) return { ...interpret(start), isEtcd };

  const found = { ...interpret({ ...start, args: [] }), isEtcd: isEtcd && !unit.hasOwnRoot };
  const isForced = FORCE_IN_SCRIPT.test(`${args.join(" ")}\n${script}`);
  const force = { value: "true", path: "", origin: script === undefined ? origin : program };
  const ownDoubt = unit.hasOwnRoot ? "has a file system of its own" : `gets ${unknown} only when it starts`;
  const doubt = `${origin} ${isDirect ? ownDoubt : `starts ${program || "an unknown program"}`}`;
  return { ...found, entries: { ...found.entries, ...(isForced && { "force-new-cluster": force }) }, doubt };
}

/** As the kubelet does, leaves a `$(NAME)` that is not set as it is. */
export const expandPodVariables = (text: string, variables: ReadonlyMap<string, Text>): string =>
  text.replace(/\$\((\w+)\)/g, (all, name: string) => variables.get(name)?.value ?? all);

type Mount = Readonly<Record<"inside" | "outside", string>>;

/** A link or a bind mount on the host may make the two paths one directory. */
function movedMount(mount: Mount | undefined): SettingsAnswer["movedData"] {
  if (!mount) return undefined;
  const hostPath = path.resolve(mount.outside);
  const mountPath = mount.inside;
  return hostPath === mountPath || isSameFile(hostPath, mountPath) ? undefined : { hostPath, mountPath };
}

function ofPod(pod: KubernetesJson, origin: string): SettingsAnswer {
  const [container] = listAt(pod, "spec", "containers");
  if (container === undefined) throw new Error(`${origin} describes no pod`);
  const volumes = listAt(pod, "spec", "volumes").filter((volume) => textAt(volume, "hostPath", "path") !== "");
  const mounts = listAt(container, "volumeMounts")
    .flatMap((mount) => {
      const volume = volumes.find((each) => textAt(each, "name") === textAt(mount, "name"));
      if (volume === undefined) return [];
      const outside = path.join("/", textAt(volume, "hostPath", "path"), textAt(mount, "subPath"));
      return { inside: path.resolve("/", textAt(mount, "mountPath")), outside };
    })
    .sort((a, b) => b.inside.length - a.inside.length);
  const mountOf = (file: string): Mount | undefined => mounts.find(({ inside }) => `${file}/`.startsWith(`${inside}/`));
  const onHost = (file: string): string => {
    const mount = mountOf(file);
    return mount ? path.resolve("/", mount.outside + file.slice(mount.inside.length)) : file;
  };

  const variables = new Map<string, Text>();
  const expand = (word: KubernetesJson): string => expandPodVariables(String(word), variables);
  for (const each of listAt(container, "env").filter((variable) => fieldAt(variable, "valueFrom") === undefined))
    variables.set(textAt(each, "name"), { value: expand(textAt(each, "value")), origin });
  const args = [...listAt(container, "command"), ...listAt(container, "args")].map(expand);

  const found = interpret({ program: textAt(container, "image"), args, origin, variables, onHost });
  const hostPaths = volumes.map((volume) => path.resolve("/", textAt(volume, "hostPath", "path")));
  const isWrapped = /(?:^|\/)(?:ba)?sh$/.test(args[0] ?? "");
  const movedData = movedMount(mountOf(found.entries["data-dir"]?.value ?? ""));
  return { ...found, hostPaths, movedData, ...(isWrapped && { doubt: `${origin} starts a shell` }) };
}

function ofManifest(file: string): SettingsAnswer {
  const pod = readYaml(file);
  const name = textAt(pod, "metadata", "name");
  // The kubelet reads every file whose name does not begin with a dot.
  const rivals = filesMatching(path.join(path.dirname(file), "*")).filter(
    (other) => other !== file && name !== "" && textAt(yaml({ file: other }), "metadata", "name") === name,
  );
  return { ...ofPod(pod, file), rivals };
}

export type SettingsSource = { readonly pid: number } | { readonly unit: Unit } | { readonly manifest: string };

/** Returns null for a manifest that does not exist. */
function read(source: SettingsSource): SettingsAnswer | null {
  try {
    if ("pid" in source) return ofProcess(source.pid);
    if ("unit" in source) return ofUnit(source.unit);
    return fs.existsSync(source.manifest) ? ofManifest(source.manifest) : null;
  } catch (error) {
    return { program: "", entries: {}, ofEtcdctl: {}, doubt: errnoText(error), isUnreadable: true };
  }
}

export const settings = (sources: readonly SettingsSource[]): (SettingsAnswer | null)[] => sources.map(read);
