import type { ChildEnd } from "@etcd-ts/cli";

/** Formats the failure of a child process as Go does; undefined if it succeeded. */
export function childErrorText(end: ChildEnd): string | undefined {
  switch (end.kind) {
    case "exited":
      return end.code === 0 ? undefined : `exit status ${end.code}`;
    case "killed":
      return `signal: ${signalTexts[end.signal] ?? end.signal}`;
    case "notStarted":
      return end.reason;
  }
}

const signalTexts: Readonly<Record<string, string>> = {
  SIGHUP: "hangup",
  SIGINT: "interrupt",
  SIGQUIT: "quit",
  SIGABRT: "aborted",
  SIGKILL: "killed",
  SIGSEGV: "segmentation fault",
  SIGPIPE: "broken pipe",
  SIGALRM: "alarm clock",
  SIGTERM: "terminated",
};
