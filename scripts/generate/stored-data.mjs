// Stores a sample of a release's formats, which `npm test` opens from then on. Run it once for each new format.
//
//   node scripts/generate/stored-data.mjs NAME [BIN]    BIN: the folder of the release's programs; by default, this checkout's
// @ts-check
import path from "node:path";
import { exitWithUsageError, importSource, parseCommandLine } from "../command-line.mjs";
import { ensure, root } from "../ensure.mjs";

const { positionals } = parseCommandLine(import.meta.url, { allowPositionals: true, options: {} });
const [name, bin = path.join(root, "bin")] = positionals;
if (name === undefined) exitWithUsageError("name the sample, for example format-3");
ensure();
const { writeSample } = await importSource("test/promises/stored-data.ts");
await writeSample(name, path.resolve(bin));
