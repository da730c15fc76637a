// Reads the scenarios of compare-etcdctl.mjs: text files in which each line is a step.
//
//   get k -w {json,fields}             runs etcdctl; as in a shell, braces stand for one run with each alternative
//   ETCDCTL_HEX=true get k             with an environment variable
//   put k <<< "a\n"*3 "b"              with standard input: strings, which can be repeated
//   watch k @background=w @sort        with options, see Runner.run()
//   :sleep 500                         one of the directives of Runner
//
// `{{ep}}` is the address of the server `ep`, `{{dead}}` an address with no server, `{{tmp}}` the working folder.

/** Named lists of alternatives, for use in braces: `{formats}`. */
const LISTS = {
  formats: "simple,json,fields,table,protobuf,bogus",
  commands:
    "get,put,del,txn,compaction,alarm,alarm list,alarm disarm,defrag,endpoint,endpoint health,endpoint status," +
    "endpoint hashkv,move-leader,watch,version,lease,lease grant,lease revoke,lease timetolive,lease list," +
    "lease keep-alive,member,member add,member remove,member update,member list,member promote,snapshot,snapshot save," +
    "snapshot restore,snapshot status,make-mirror,lock,elect,auth,auth enable,auth disable,auth status,user,user add," +
    "user get,user list,user delete,user passwd,user grant-role,user revoke-role,role,role add,role get,role list," +
    "role delete,role grant-permission,role revoke-permission,check,check perf,check datascale,completion,help",
};

/** Returns the steps: `{ line, directive }` or `{ line, command, stdin, options }`. */
export const parseScenario = (text) =>
  text
    .trimEnd()
    .split("\n")
    .flatMap((line) => (line.startsWith(":") ? { line, directive: line.slice(1) } : expand(line).map(parseCommand)));

/** Expands braces: returns one line for each combination of alternatives. */
function expand(line) {
  const [braces, list] = /(?<!\{)\{([^{}]*)\}(?!\})/.exec(line) ?? [];
  if (braces === undefined) return [line];
  return (LISTS[list] ?? list).split(",").flatMap((one) => expand(line.replace(braces, () => one)));
}

function parseCommand(line) {
  const [, command, stdin, marks] = /^(.*?)(?: <<< (.*?))?((?: @\w+(?:=\w+)?)*)$/.exec(line);
  const options = Object.fromEntries(
    [...marks.matchAll(/@(\w+)(?:=(\w+))?/g)].map(([, name, value = true]) => [name, value]),
  );
  return { line, command, stdin, options };
}

/** Splits `a 'b c' "d\n"*2` into words. */
export const splitWords = (text) =>
  (text.match(/(?:'[^']*'|"(?:[^"\\]|\\.)*"|[^ '"])+/g) ?? []).map((word) =>
    word.replace(/'([^']*)'|"((?:[^"\\]|\\.)*)"(?:\*(\d+))?/g, (_, plain, escaped, times = "1") =>
      escaped === undefined ? plain : JSON.parse(`"${escaped}"`).repeat(Number(times)),
    ),
  );
