import { expect, it } from "vitest";
import { isSameServer } from "./members.ts";

const server = (peerUrl: string, ...clientUrls: string[]) => ({ name: "a", peerUrls: [peerUrl], clientUrls });
const DEFAULT = "http://localhost:2380";

it("isSameServer() recognizes a member with the default peer URL only by what it has published", () => {
  const running = server(DEFAULT, "http://a:2379");
  expect(isSameServer(running, server("http://a:2380", "http://a:2379"))).toBe(true);
  expect(isSameServer(running, server(DEFAULT, "http://a:2381"))).toBe(false);
  expect(isSameServer(running, server(DEFAULT))).toBe(false);
});
