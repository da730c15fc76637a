import { expect, test } from "vitest";
import { readKubernetes } from "./index.ts";

const read = (object: object) => readKubernetes(Buffer.from(JSON.stringify(object)));
const definition = (version: string, spec: object) => ({
  apiVersion: `apiextensions.k8s.io/${version}`,
  kind: "CustomResourceDefinition",
  spec: { group: "example.com", ...spec },
});
const schema = (type: string) => ({ openAPIV3Schema: { type } });
const [v1, v2] = [
  { name: "v1", served: true, storage: true },
  { name: "v2", served: true, storage: false },
];

test("a CustomResourceDefinition is shown as v1, with the shared settings in each version", () => {
  const shared = { subresources: { status: {} }, selectableFields: [{ jsonPath: ".spec.a" }] };
  const webhook = { clientConfig: { url: "https://example.com" }, conversionReviewVersions: ["v1"] };
  const stored = definition("v1beta1", {
    version: "v1",
    versions: [v1, v2],
    validation: schema("object"),
    additionalPrinterColumns: [{ name: "A", JSONPath: ".spec.a" }],
    conversion: { strategy: "Webhook", webhookClientConfig: webhook.clientConfig, conversionReviewVersions: ["v1"] },
    preserveUnknownFields: false,
    ...shared,
  });
  const each = { ...shared, schema: schema("object"), additionalPrinterColumns: [{ name: "A", jsonPath: ".spec.a" }] };
  const versions = [v1, v2].map((version) => ({ ...version, ...each }));
  expect(read(stored)).toEqual(definition("v1", { versions, conversion: { strategy: "Webhook", webhook } }));
});

test("a CustomResourceDefinition keeps the settings that differ between its versions", () => {
  const versions = (path: string) => [
    { ...v1, schema: schema("object"), additionalPrinterColumns: [{ name: "A", [path]: ".a" }] },
    { ...v2, schema: schema("string") },
  ];
  const conversion = { strategy: "None" };
  const stored = definition("v1beta1", { versions: versions("JSONPath"), conversion, preserveUnknownFields: false });
  expect(read(stored)).toEqual(definition("v1", { versions: versions("jsonPath"), conversion }));
});

test("a CustomResourceDefinition of an old cluster gets a list of versions, and keeps unknown fields", () => {
  const expected = definition("v1", { versions: [v1], preserveUnknownFields: true });
  expect(read(definition("v1beta1", { version: "v1" }))).toEqual(expected);
  expect(read(expected)).toEqual(expected);
});

test("an APIService of an old cluster is shown as v1", () => {
  const service = { kind: "APIService", spec: { version: "v1beta1" } };
  expect(read({ ...service, apiVersion: "apiregistration.k8s.io/v1beta1" })).toEqual({
    ...service,
    apiVersion: "apiregistration.k8s.io/v1",
  });
});

test.each([
  ["DeviceClass", "resource.k8s.io/v1beta2", ["v1beta1", "v1", "v1beta2"], "v1"],
  ["ResourceClaim", "resource.k8s.io/v1beta2", ["v1"], "v1"],
  ["ResourceSlice", "resource.k8s.io/v1beta2", ["v1"], "v1"],
  ["ServiceCIDR", "networking.k8s.io/v1beta1", ["v1"], "v1"],
  ["MutatingAdmissionPolicy", "admissionregistration.k8s.io/v1alpha1", ["v1beta1"], "v1beta1"],
  ["VolumeAttributesClass", "storage.k8s.io/v1beta1", [], "v1beta1"],
  ["VolumeAttributesClass", "storage.k8s.io/v1", ["v1beta1"], "v1"],
  // These versions have other fields.
  ["ResourceClaim", "resource.k8s.io/v1beta1", ["v1"], "v1beta1"],
  ["Tab", "example.com/v1beta1", ["v1"], "v1beta1"],
])("a %s that is stored as %s and was written as %j is shown as %s", (kind, apiVersion, written, expected) => {
  const inGroup = (version: string) => apiVersion.replace(/[^/]+$/, version);
  const managedFields = written.map((version) => ({ apiVersion: inGroup(version) }));
  expect(read({ apiVersion, kind, metadata: { managedFields } })).toHaveProperty("apiVersion", inGroup(expected));
});
