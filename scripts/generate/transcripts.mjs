// Records what a release prints, writes and deletes for the scripts in test/promises/testdata/transcripts/scripts.
// `npm test -- --all` replays these transcripts from then on.
//
//   npm run transcripts                  all scripts, with this checkout and under its version
//   npm run transcripts -- NAME...       only these scripts
//     --checkout DIR                     with the built checkout of another release
//     --inputs                           first writes the scripts' input files anew; then record every release again
// @ts-check
import fs from "node:fs";
import path from "node:path";
import { exitOnSignals, importBundled, parseCommandLine, selectScenarios } from "../bundled.mjs";
import { ensure, root } from "../ensure.mjs";

const { values, positionals } = parseCommandLine(import.meta.url, {
  allowPositionals: true,
  options: { checkout: { type: "string", default: root }, inputs: { type: "boolean" } },
});
ensure();
exitOnSignals();
const checkout = String(values.checkout);
const bin = path.resolve(checkout, "bin");
const { version: release } = JSON.parse(fs.readFileSync(path.join(checkout, "package.json"), "utf8"));
const { record, scriptNames, writeInputs } = await importBundled("test/promises/transcripts/record.ts");
if (values.inputs) await writeInputs(bin);
for (const name of selectScenarios(positionals, scriptNames())) {
  console.log(`${release}: ${name} ${await record(name, { release, bin })}`);
}
