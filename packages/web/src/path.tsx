import type { ComponentChildren } from "preact";
import { useContext } from "preact/hooks";
import { href, selecting } from "./address.ts";
import { nameText, Session } from "./parts.tsx";

/** The heading of a key or folder, with a link to each folder above it. */
export function Path({ name, children }: { name: string; children?: ComponentChildren }) {
  const { separator, root } = useContext(Session);
  const parts = name.split(separator).map((part, i, all) => (i < all.length - 1 ? part + separator : part));
  return (
    <h1>
      {parts.map((part, i) => {
        const folder = parts.slice(0, i + 1).join("");
        return folder !== name && folder.startsWith(root) ? (
          <a href={href(selecting(folder, true))}>{nameText(part)}</a>
        ) : (
          nameText(part)
        );
      })}
      {name === "" && "All keys"} {children}
    </h1>
  );
}
