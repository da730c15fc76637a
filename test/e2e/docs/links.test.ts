/** Checks the links of all Markdown pages. */
import fs from "node:fs";
import path from "node:path";
import { expect, it } from "vitest";
import { repoRoot } from "../harness/processes.ts";

/** What installs, builds and runs leave in a checkout. */
const GENERATED = /^(?:node_modules|dist(?:[.-].*)?|results|coverage|\..*|.*\.(?:etcd|data))$/;

const pagesIn = (folder: string): string[] =>
  fs.readdirSync(path.join(repoRoot, folder), { withFileTypes: true }).flatMap((entry) => {
    const file = path.posix.join(folder, entry.name);
    if (entry.isDirectory()) return GENERATED.test(entry.name) ? [] : pagesIn(file);
    return file.endsWith(".md") ? [file] : [];
  });

const pages = pagesIn("");
const textOf = (page: string) =>
  fs.readFileSync(path.join(repoRoot, page), "utf8").replaceAll(/^```[\s\S]*?^```$/gm, "");

function linksOf(page: string) {
  return [...textOf(page).matchAll(/\]\(([^):#\s]*)(?:#([^)]+))?\)/g)].map(([link, file, anchor]) => ({
    link,
    target: file ? path.posix.join(path.posix.dirname(page), file) : page,
    anchor,
  }));
}

const anchorsOf = (page: string) =>
  [...textOf(page).matchAll(/^#+ (.*)$/gm)].map(([, title]) =>
    title!
      .toLowerCase()
      .replaceAll(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );

it("every link leads to a file and a heading that exist", () => {
  const broken = pages.flatMap((page) =>
    linksOf(page)
      .filter(
        ({ target, anchor }) =>
          !fs.existsSync(path.join(repoRoot, target)) || (anchor && !anchorsOf(target).includes(anchor)),
      )
      .map(({ link }) => `${page}: ${link}`),
  );
  expect(broken).toEqual([]);
});

it("the manual's table lists every page", () => {
  const listed = ["docs/README.md", ...linksOf("docs/README.md").map(({ target }) => target)];
  const isListed = (page: string) => listed.includes(page) || listed.includes(path.posix.dirname(page));
  expect(pages.filter((page) => page.startsWith("docs/") && !isListed(page))).toEqual([]);
});
