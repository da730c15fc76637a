// Refuses words with a private meaning in comments and documentation, such as "room" for a module or "is told of" for
// logged. Part of `npm run lint`.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { root } from "../ensure.mjs";

const WORDS = [
  [/\b(?:this|the|a|its|each|other|another) (?:room|house|door)\b|\brooms\b/i, "module, index.ts or API"],
  [/\b(?:is|are|was|were) told of\b/i, "is logged, or is notified"],
  [/\bso many[- ](?:bytes|of|more|may)\b/i, "a number or a limit with its unit"],
  [/\bwho comes\b|\bwhoever calls\b/i, "the caller"],
  [/\bthere is none of\b|\bhas none of\b/i, "does not have"],
];

/** Allows "room" where it means space, not a module. */
const EXCEPTIONS = /\bhasRoom|\broom for\b/i;

/** Returns one message for each line of `text` that uses a refused word. */
export function findWords(text) {
  return text.split("\n").flatMap((line, i) => {
    const found = EXCEPTIONS.test(line) ? undefined : WORDS.find(([pattern]) => pattern.test(line));
    return found ? [`${i + 1}: "${found[0].exec(line)[0]}": write ${found[1]}`] : [];
  });
}

function main() {
  const files = execFileSync("git", ["ls-files", "*.ts", "*.mjs", "*.md", "*.c"], { cwd: root, encoding: "utf8" });
  let problems = 0;
  for (const file of files.trim().split("\n")) {
    if (/check-words|\.gen\.ts$/.test(file)) continue;
    for (const problem of findWords(fs.readFileSync(path.join(root, file), "utf8"))) {
      process.stdout.write(`${file}:${problem}\n`);
      problems++;
    }
  }
  process.stdout.write(`words: ${problems} problems\n`);
  process.exitCode = problems === 0 ? 0 : 1;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) main();
