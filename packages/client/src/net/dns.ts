/**
 * Looks up names as Go does on Linux: in /etc/hosts, then in DNS with the search domains of /etc/resolv.conf, without a
 * cache. Node's own `lookup()` has two threads for all names, so two names that get no answer stop all others, and the
 * exit of the process. It is asked only for names that these sources do not yield.
 */
import type { LookupAddress, SrvRecord } from "node:dns";
import type { Resolver } from "node:dns/promises";
import { readFileSync } from "node:fs";
import { isIP, type LookupFunction } from "node:net";
import { hostname } from "node:os";
import { canonicalIp } from "./address.ts";
import { DNS_OTHER_FAMILY_MS, DNS_TIMEOUT_MS } from "./limits.ts";

/** Loads the module at its first use, because an address or a name in /etc/hosts needs none. */
const dns = () => process.getBuiltinModule("node:dns/promises");

/** Where names come from. */
export interface NameSources {
  /** Return the current text of the file. */
  hosts(): string;
  resolvConf(): string;
  /** Replaces the name servers of the system. */
  readonly servers?: readonly string[];
  /** Asks the system's resolver; may block one of its threads. */
  system(host: string): Promise<readonly LookupAddress[]>;
}

function textOf(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return "";
  }
}

/** Returns the words of each line, without comments. */
const linesOf = (text: string): string[][] =>
  text.split("\n").map((line) =>
    line
      .replace(/[#;].*/, "")
      .trim()
      .split(/\s+/),
  );

const isAbsent = (error: unknown): boolean =>
  /^E(?:NOTFOUND|NODATA)$/.test((error as NodeJS.ErrnoException).code ?? "");

export class Names {
  readonly #sources: NameSources;
  /** Look-ups of the system's resolver that are running, so that a name blocks at most one thread. */
  readonly #running = new Map<string, Promise<readonly LookupAddress[]>>();

  constructor(sources: NameSources) {
    this.#sources = sources;
  }

  /** Returns the names to ask for, in order. */
  #searchList(name: string): string[] {
    if (name.endsWith(".")) return [name];
    const lines = linesOf(this.#sources.resolvConf());
    const ownDomain = hostname()
      .split(/\.(.+)/)
      .slice(1, 2);
    const domains = lines.findLast(([word]) => word === "search" || word === "domain")?.slice(1) ?? ownDomain;
    const options = lines.flatMap((words) => (words[0] === "options" ? words : []));
    const dotsMin = Number(options.findLast((option) => /^ndots:\d+$/.test(option))?.slice(6) ?? 1);
    const extended = domains.filter((domain) => domain !== ".").map((domain) => `${name}.${domain}`);
    return name.split(".").length > dotsMin ? [name, ...extended] : [...extended, name];
  }

  /** Asks for each name of the search list until one exists. */
  async #search<T>(name: string, ask: (resolver: Resolver, name: string) => Promise<T>): Promise<T> {
    let failure: unknown;
    for (const candidate of this.#searchList(name)) {
      // A new resolver has no cache, and reads the list of servers again.
      const resolver = new (dns().Resolver)({ timeout: DNS_TIMEOUT_MS, tries: 2 });
      if (this.#sources.servers) resolver.setServers(this.#sources.servers);
      try {
        return await ask(resolver, candidate);
      } catch (error) {
        if (failure === undefined || isAbsent(failure)) failure = error;
        if ((error as NodeJS.ErrnoException).code === "ETIMEOUT") break;
      } finally {
        resolver.cancel();
      }
    }
    throw failure;
  }

  resolveSrv(name: string): Promise<SrvRecord[]> {
    return this.#search(name, (resolver, candidate) => resolver.resolveSrv(candidate));
  }

  /** Returns the addresses of a host, IPv4 first. An address yields itself. Rejects with the error of `dns.lookup()`. */
  async addressesOf(host: string): Promise<string[]> {
    if (isIP(host) !== 0) return [host];
    if (host === "") throw Object.assign(new Error("getaddrinfo ENOTFOUND"), { code: "ENOTFOUND", hostname: host });
    let found = this.#inHostsFile(host);
    // Other systems route queries by rules that are in no file.
    if (found.length === 0 && process.platform === "linux" && !/(?:^|\.)localhost\.?$/i.test(host)) {
      found = await this.#search(host, askForAddresses).catch(() => []);
    }
    if (found.length === 0) found = (await this.#askSystem(host)).map(({ address }) => address);
    return [...new Set(found)].sort((a, b) => isIP(a) - isIP(b));
  }

  #inHostsFile(host: string): string[] {
    const wanted = host.toLowerCase().replace(/\.$/, "");
    const lines = this.#sources
      .hosts()
      .toLowerCase()
      .split("\n")
      .filter((line) => line.includes(wanted));
    return linesOf(lines.join("\n")).flatMap(([address = "", ...names]) =>
      isIP(address) !== 0 && names.some((name) => name.replace(/\.$/, "") === wanted) ? [address] : [],
    );
  }

  #askSystem(host: string): Promise<readonly LookupAddress[]> {
    const running = this.#running.get(host) ?? this.#sources.system(host).finally(() => this.#running.delete(host));
    this.#running.set(host, running);
    return running;
  }

  /** Returns the first address of a host in a form that can be compared as text. */
  async comparableAddressOf(host: string): Promise<string> {
    const [first = host] = await this.addressesOf(host);
    return canonicalIp(first) ?? first;
  }

  /** For the option `lookup` of sockets. */
  readonly lookup: LookupFunction = (host, { all }, done) => {
    this.addressesOf(host).then(
      (addresses) => {
        const list = addresses.map((address) => ({ address, family: isIP(address) }));
        if (all) done(null, list);
        else done(null, list[0]?.address ?? "", list[0]?.family);
      },
      (error: NodeJS.ErrnoException) => done(error, ""),
    );
  };
}

/** Asks for both IP versions. Some name servers never answer for one of them. */
async function askForAddresses(resolver: Resolver, name: string): Promise<string[]> {
  const questions = [resolver.resolve4(name), resolver.resolve6(name)];
  const answers = Promise.allSettled(questions);
  await Promise.any(questions).catch(({ errors }: AggregateError) => Promise.reject(errors[0]));
  const timer = setTimeout(() => resolver.cancel(), DNS_OTHER_FAMILY_MS);
  const settled = await answers;
  clearTimeout(timer);
  return settled.flatMap((answer) => (answer.status === "fulfilled" ? answer.value : []));
}

/** The names that this machine knows. */
export const machineNames: Names = new Names({
  hosts: () => textOf("/etc/hosts"),
  resolvConf: () => textOf("/etc/resolv.conf"),
  system: (host) => dns().lookup(host, { all: true }),
});
