// The benchmark's load generator, which runs as a separate process. Takes a job as JSON in its first argument, and
// prints the results and its own CPU time as JSON. See jobs.mjs for the kinds of jobs.
//
//   node bench/generator/main.mjs '{"kind":"unary","endpoints":[{"host":"127.0.0.1","port":2379}],"connections":10,
//      "streams":10,"seconds":3,"operations":[{"name":"put","keys":100000,"valueBytes":300}]}'
import { jobs } from "./jobs.mjs";

const job = JSON.parse(process.argv[2]);
const run = jobs[job.kind];
if (!run) throw new Error(`unknown job ${job.kind}; choose from ${Object.keys(jobs).join(", ")}`);
const result = await run(job);
process.stdout.write(`${JSON.stringify(result)}\n`, () => process.exit(0));
