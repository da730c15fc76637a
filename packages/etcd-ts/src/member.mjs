// The child process of a server that startEtcd() or startTestEtcd() has started. It exits when the IPC channel
// closes, which happens whenever its parent exits, even after a crash.
//
//   member.mjs BUNDLE "" FLAGS...        runs the server; when the channel closes, stops it as SIGTERM would
//   member.mjs BUNDLE FOLDER FLAGS...    runs the server; when the channel closes, deletes FOLDER and exits at once
//   member.mjs "" FOLDER [PID]           runs no server; when the channel closes, kills the paused server PID,
//                                        if given, and deletes FOLDER
import { spawn } from "node:child_process";
import fs from "node:fs";
import { fileURLToPath, pathToFileURL } from "node:url";

const [bundle, folder] = process.argv.splice(2, 2);

function end() {
  if (folder === "") {
    // A server that is still starting has no handler for the signal yet. It can be killed without losing anything.
    if (!process.emit("SIGTERM", "SIGTERM")) process.exit(143);
    return;
  }
  if (bundle === "" && process.argv[2]) killPaused(Number(process.argv[2]));
  try {
    removeFolder();
  } catch (error) {
    if (bundle === "") throw error;
    // Windows cannot delete files that this process has open, so another process deletes the folder.
    spawn(process.execPath, [fileURLToPath(import.meta.url), "", folder], { detached: true, stdio: "ignore" });
  }
  process.kill(process.pid, "SIGKILL");
}

/** Deletes the folder. Retries from the start, because server threads may still be creating files. */
function removeFolder() {
  for (let attempt = 1; ; attempt++) {
    try {
      fs.rmSync(folder, { recursive: true, force: true, maxRetries: 1, retryDelay: 10 });
      return;
    } catch (error) {
      // On Windows, no attempt can succeed while this process runs the server.
      if (attempt === 100 || (process.platform === "win32" && bundle !== "")) throw error;
    }
  }
}

function killPaused(pid) {
  try {
    process.kill(pid, "SIGKILL");
  } catch {
    // The process has already exited.
  }
}

function makeFolder() {
  try {
    if (!fs.existsSync(folder)) fs.mkdirSync(folder, { mode: 0o700 });
  } catch (error) {
    process.stderr.write(`${error.message}\n`);
    process.exit(1);
  }
}

// Without a server, which ignores the signal itself, it would open Node's debugger.
if (bundle === "") process.on("SIGUSR1", () => {});
process.on("disconnect", end);
if (!process.connected) {
  end();
} else if (bundle !== "") {
  if (folder !== "") makeFolder();
  await import(pathToFileURL(bundle).href);
}
