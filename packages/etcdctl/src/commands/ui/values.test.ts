import { expect, test } from "vitest";
import { formatted } from "./values.ts";

test.each([
  [
    '{"b":1.50,"a":["x, \\"y\\": {",{}]}',
    ["JSON", "YAML", "Text", "Hex"],
    '{\n  "b": 1.50,\n  "a": [\n    "x, \\"y\\": {",\n    {}\n  ]\n}',
  ],
  ["# note\na: 1\n", ["YAML", "Text", "Hex"], "# note\na: 1\n"],
  ["{broken", ["Text", "Hex"], "{broken"],
  ["", ["Text", "Hex"], ""],
  ['{"kind":"Widget","apiVersion":"x/v1"}', ["Kubernetes", "JSON", "Text", "Hex"], "apiVersion: x/v1\nkind: Widget\n"],
  ["\0A", ["Text", "Hex"], `000000  ${"00 41".padEnd(48)} .A`],
])("formatted() shows %j in the best of its formats", (value, formats, shown) => {
  expect(formatted(Buffer.from(value), undefined)).toMatchObject({ formats, shown });
});

test("formatted() offers a manifest for editing, but no object of an API server", () => {
  const manifest = (metadata: object) => Buffer.from(JSON.stringify({ apiVersion: "v1", kind: "Pod", metadata }));
  expect(formatted(manifest({ uid: "1" }), "Text").editable).toBeUndefined();
  expect(formatted(manifest({ name: "a" }), "Text").editable).toContain("Pod");
  expect(formatted(Buffer.from("a\nb"), "Hex").editable).toBe("a\nb");
});

test("formatted() says when YAML cannot show JSON exactly", () => {
  expect(formatted(Buffer.from('{"a": 9007199254740993}'), "YAML").shown).toBe("a: 9007199254740993\n");
  expect(formatted(Buffer.from('{"a":1.10}'), "YAML").shown).toMatch(/^# Numbers.*\na: 1.1\n$/);
});
