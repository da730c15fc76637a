// Replaces what differs between two runs of the same etcdctl: times, durations, addresses in memory.

/** Returns the names and defaults of the flags and commands in a help text; its wording may differ. */
function helpShape(text) {
  const shape = [];
  // Skip the commands and flags that only our etcdctl has.
  for (const line of text.replaceAll(/^FURTHER \w+:\n(?:.+\n)*/gm, "").split("\n")) {
    const flag = /^ {2}(?:-\w, )? *(--[a-z-]+[^\t]*)/.exec(line);
    if (flag) shape.push(flag[1]);
    else if (/^[A-Z ]+:$/.test(line)) shape.push(line);
    else if (/^\t[a-z-]+( [a-z-]+)*\t/.test(line)) shape.push(line.trim().split("\t")[0]);
  }
  return shape.filter((line) => line !== "EXAMPLES:" && line !== "DESCRIPTION:");
}

export const normalize = (text) =>
  text
    .replace(/NAME:\n[\s\S]*/, (help) => `<help ${helpShape(help).join(" | ")}>`)
    .replace(/"ts":"[^"]*"/g, '"ts":"T"')
    .replace(/0xc[0-9a-f]{9}/g, "PTR")
    .replace(/etcd-endpoints:\/\/[^/]*\//g, "etcd-endpoints://PTR/")
    .replace(/"took":"[^"]*"/g, '"took":"T"')
    .replace(/took = [0-9.]+(ms|µs|Âµs|s)/g, "took = T")
    .replace(/\b[0-9]+(\.[0-9]+)?(ms|Âµs)/g, "T")
    .replace(/\b[0-9]+\.[0-9]+s/g, "T")
    .replace(/stty: [^\n]*\n/g, "")
    .replace(/"stack[tT]race":"[^"]*"/g, '"stacktrace":"S"');
