// Entry point of the process: runs the command line and exits with its code.
import { runProgram } from "@etcd-ts/cli";
import { runCli } from "./run.ts";

// Hide deprecation warnings about libraries from users of the tool.
process.noDeprecation = true;
// The CommonJS bundle has no top-level await.
void runProgram(runCli).then((code) => process.exit(code));
