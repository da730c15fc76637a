// What the scripts share: they parse options, print their usage, and import the TypeScript sources.
import fs from "node:fs";
import module from "node:module";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { root } from "./ensure.mjs";

/**
 * Imports a module of the repository, with the sources of our packages in place of their builds. A script cannot do so
 * at its top, because in a new checkout it reads its flags before it installs the dependencies.
 */
export function importSource(file) {
  module.registerHooks({
    resolve: (name, context, next) => next(name, { ...context, conditions: [...context.conditions, "etcd-ts-source"] }),
  });
  return import(pathToFileURL(path.resolve(root, file)).href);
}

/**
 * Parses the command line like `parseArgs`, with the additional option type "integer". With --help, prints the comment
 * at the top of the script and exits. For a wrong flag, prints one line and exits.
 */
export function parseCommandLine(scriptUrl, config) {
  const options = { ...config.options, help: { type: "boolean", short: "h" } };
  const integers = Object.keys(options).filter((name) => options[name].type === "integer");
  for (const name of integers) options[name] = { type: "string" };
  const { values, positionals } = parseOrExit({ ...config, options });
  if (values.help) {
    const [head] = fs.readFileSync(new URL(scriptUrl), "utf8").split("\nimport ");
    console.log(head.replace("\n// @ts-check", "").replaceAll(/^\/\/ ?/gm, ""));
    process.exit(0);
  }
  for (const name of integers) {
    const text = values[name];
    if (text === undefined) values[name] = config.options[name].default;
    else if (/^\d{1,9}$/.test(text)) values[name] = Number(text);
    else exitWithUsageError(`--${name} must be a non-negative integer, not ${text}`);
  }
  return { values, positionals };
}

/** @type {typeof parseArgs} */
const parseOrExit = (config) => {
  try {
    return parseArgs(config);
  } catch (error) {
    if (!error.code?.startsWith("ERR_PARSE_ARGS")) throw error;
    return exitWithUsageError(`${error.message.split(/\.\s/)[0]}; see --help`);
  }
};

/** Ends the process because of wrong arguments. @returns {never} */
export function exitWithUsageError(problem) {
  process.stderr.write(`${problem}\n`);
  process.exit(2);
}

/** Returns `names`, or all scenario names if it is empty. Exits if a name is unknown. */
export function selectScenarios(names, scenarios) {
  const known = Object.keys(scenarios);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) exitWithUsageError(`unknown scenario ${unknown}; choose from ${known.join(", ")}`);
  return names.length > 0 ? names : known;
}

/** Exits immediately on a signal. The test harness's exit handler then kills the running members. */
export function exitOnSignals() {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(130));
}
