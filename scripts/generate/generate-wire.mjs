// Generates the protobuf codecs from proto/. Run it after changing a .proto file, and commit the result:
//
//   node scripts/generate/generate-wire.mjs           writes packages/client/src/wire/gen and packages/server/src/pb/gen
//   node scripts/generate/generate-wire.mjs --check   writes nothing; fails if a generated file does not match proto/
//
// Options in the .proto files that this generator uses:
//   [jstype = JS_NUMBER]             a counter: `number`, saturated at the safe integers; other 64-bit fields: `bigint`
//   [(etcdts.always_written) = true] see proto/internal/options.proto
//   (etcdts.empty_is_absent)         see the same file
//   (google.api.http)                routes of the JSON gateway
// Comments before a message, field, enum, service or method become doc comments.
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import protobuf from "protobufjs";
import { parseCommandLine } from "../command-line.mjs";
import { root } from "../ensure.mjs";
import { fileCode } from "./generate-wire/file.mjs";

const protoDir = path.join(root, "proto");

/** Generated files, and the .proto files from which each is generated. */
const OUTPUTS = [
  { file: "packages/client/src/wire/gen/kv.gen.ts", from: ["mvccpb/kv.proto"] },
  { file: "packages/client/src/wire/gen/auth.gen.ts", from: ["authpb/auth.proto"] },
  { file: "packages/client/src/wire/gen/rpc.gen.ts", from: ["etcdserverpb/rpc.proto"] },
  { file: "packages/client/src/wire/gen/lock.gen.ts", from: ["v3lockpb/lock.proto"] },
  { file: "packages/client/src/wire/gen/election.gen.ts", from: ["v3electionpb/election.proto"] },
  { file: "packages/client/src/wire/gen/health.gen.ts", from: ["grpc/health/v1/health.proto"] },
  { file: "packages/server/src/pb/gen/raftpb.gen.ts", from: ["internal/raftpb.proto"] },
  { file: "packages/server/src/pb/gen/walpb.gen.ts", from: ["internal/walpb.proto"] },
  { file: "packages/server/src/pb/gen/snappb.gen.ts", from: ["internal/snappb.proto"] },
  { file: "packages/server/src/pb/gen/membershippb.gen.ts", from: ["internal/membershippb.proto"] },
  {
    file: "packages/server/src/pb/gen/etcdserverpb.gen.ts",
    from: ["internal/v2request.proto", "internal/raft_internal.proto"],
  },
  { file: "packages/server/src/pb/gen/authpb.gen.ts", from: ["internal/authpb.proto"] },
  { file: "packages/server/src/pb/gen/leasepb.gen.ts", from: ["internal/leasepb.proto"] },
];

function load() {
  const tree = new protobuf.Root();
  tree.resolvePath = (_origin, target) =>
    target.startsWith("google/") || target === "internal/options.proto" ? null : path.join(protoDir, target);
  for (const file of OUTPUTS.flatMap(({ from }) => from)) {
    tree.loadSync(file, { keepCase: true, alternateCommentMode: true });
  }
  return tree.resolveAll();
}

/** Returns all descendants of a node; a message's nested enums come before the message. */
const descendants = (node) =>
  (node.nestedArray ?? []).flatMap((child) =>
    child instanceof protobuf.Type ? [...descendants(child), child] : [child, ...descendants(child)],
  );

/** Returns whether `message` contains `wanted`, directly or indirectly. The two may be the same type. */
function contains(message, wanted, seen = new Set()) {
  return message.fieldsArray.some(({ resolvedType: next }) => {
    if (!(next instanceof protobuf.Type) || seen.has(next)) return false;
    seen.add(next);
    return next === wanted || contains(next, wanted, seen);
  });
}

/** Returns all generated files with their text. */
export function generate() {
  const all = descendants(load());
  const outputOf = ({ filename, parent }) => {
    const source = path
      .relative(protoDir, filename ?? parent.filename)
      .split(path.sep)
      .join("/");
    return OUTPUTS.find(({ from }) => from.includes(source));
  };
  const isService = (type) => type instanceof protobuf.Service;
  const types = all.filter((type) => type instanceof protobuf.Enum || type instanceof protobuf.Type);
  const recursive = new Set(types.filter((type) => type instanceof protobuf.Type && contains(type, type)));
  return OUTPUTS.map((output) => {
    const own = [...types, ...all.filter(isService)].filter((type) => outputOf(type) === output);
    return { file: output.file, text: fileCode(output, own, { outputOf, recursive }) };
  });
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const isCheck = parseCommandLine(import.meta.url, { options: { check: { type: "boolean" } } }).values.check;
  let stale = 0;
  for (const { file, text } of generate()) {
    const full = path.join(root, file);
    const before = fs.existsSync(full) ? fs.readFileSync(full, "utf8") : undefined;
    if (before === text) continue;
    stale++;
    if (isCheck) process.stdout.write(`${file}: does not match proto/; run node scripts/generate/generate-wire.mjs\n`);
    else {
      fs.mkdirSync(path.dirname(full), { recursive: true });
      fs.writeFileSync(full, text);
    }
  }
  if (!isCheck) process.stdout.write(`${stale} files written\n`);
  process.exit(isCheck && stale > 0 ? 1 : 0);
}
