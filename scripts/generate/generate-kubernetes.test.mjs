import { expect, it } from "vitest";
import { mergeReleases, parseGo, tableOf } from "./generate-kubernetes.mjs";

const meta = `
type TypeMeta struct {
	Kind string \`json:"kind,omitempty" protobuf:"bytes,1,opt,name=kind"\`
}
type ObjectMeta struct {
	Name string \`json:"name,omitempty" protobuf:"bytes,1,opt,name=name"\`
	CreationTimestamp Time \`json:"creationTimestamp,omitempty,omitzero" protobuf:"bytes,8,opt,name=creationTimestamp"\`
}
`;

const web = (field) => `
import (
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

type Mode string
type Extra []string
type Sizes map[Mode]resource.Quantity
type Empty struct{}

// Web is a kind.
type Web struct {
	metav1.TypeMeta \`json:",inline"\`
	// +optional
	metav1.ObjectMeta \`json:"metadata,omitempty" protobuf:"bytes,1,opt,name=metadata"\`
	Spec WebSpec \`json:"spec" protobuf:"bytes,2,opt,name=spec"\`
	Empty *Empty \`json:"empty" protobuf:"bytes,3,opt,name=empty"\`
}

type WebSpec struct {
	Common \`json:"" protobuf:"bytes,1,opt,name=common"\`
	Mode Mode \`json:"mode,omitempty" protobuf:"bytes,2,opt,name=mode,casttype=Mode"\`
	Replicas *int32 \`json:"replicas,omitempty" protobuf:"varint,3,opt,name=replicas"\`
	Sizes Sizes \`json:"sizes,omitempty" protobuf:"bytes,4,rep,name=sizes"\`
	Extra map[string]Extra \`json:"extra" protobuf:"bytes,5,rep,name=extra"\`
	Data []byte \`json:"data,omitempty" protobuf:"bytes,6,opt,name=data"\`
}

type Common struct {
	${field} int64 \`json:"${field}" protobuf:"varint,1,opt,name=${field}"\`
}
`;

const table = (fields) =>
  tableOf(
    new Map([
      ...parseGo(meta, "pkg/apis/meta/v1"),
      ...Object.entries(fields).flatMap(([version, field]) => [...parseGo(web(field), `web/${version}`)]),
    ]),
    (folder) => (folder.startsWith("web/") ? "web.example.com" : undefined),
  );

it("reads field names, numbers, types and JSON omission rules from Go types", () => {
  expect(table({ v1: "port" })).toEqual({
    kinds: ["web.example.com/v1 Web"],
    messages: [
      "Common port=1i",
      "Empty",
      "ObjectMeta name=1s? creationTimestamp=8Time?",
      "Web metadata=1ObjectMeta spec=2WebSpec empty=3Empty~",
      "WebSpec =1Common mode=2s? replicas=3i sizes=4{}Quantity extra=5{}Strings~ data=6y?",
    ],
  });
});

it("shares messages between versions that have the same fields at every depth", () => {
  const { kinds, messages } = table({ v1: "port", v1beta1: "port", v1beta2: "ports" });
  expect(kinds).toEqual(["web.example.com/v1 Web", "web.example.com/v1beta1 Web", "web.example.com/v1beta2 Web=Web_2"]);
  expect(messages).toHaveLength(8);
  expect(messages).toContain("WebSpec_2 =1Common_2 mode=2s? replicas=3i sizes=4{}Quantity extra=5{}Strings~ data=6y?");
});

it("keeps the fields and kinds of older releases, and shows no null for a field that a release lacks", () => {
  const release = (version, text) => new Map([...parseGo(meta, "pkg/apis/meta/v1"), ...parseGo(text, version)]);
  const older = web("port").replace("bytes,5,rep", "bytes,9,rep").replace('json:"extra"', 'json:"old"');
  const conflicts = [];
  const types = mergeReleases(
    [release("web/v1alpha1", web("port")), release("web/v1", older), release("web/v1", web("ports"))],
    (name, before, after) => conflicts.push([name, before.json, after.json]),
  );
  const { kinds, messages } = tableOf(types, (folder) => (folder.startsWith("web/") ? "web.example.com" : undefined));
  expect(kinds).toEqual(["web.example.com/v1 Web", "web.example.com/v1alpha1 Web=Web_2"]);
  expect(messages).toContain(
    "WebSpec =1Common mode=2s? replicas=3i sizes=4{}Quantity extra=5{}Strings data=6y? old=9{}Strings",
  );
  expect(conflicts).toEqual([["web/v1.Common", "port", "ports"]]);
});
