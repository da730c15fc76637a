/** Runs in each file of end-to-end tests. Vitest ends its workers by a signal, which skips their exit handlers. */
import { afterAll } from "vitest";
import { removeLeftovers } from "./processes.ts";

afterAll(removeLeftovers);
