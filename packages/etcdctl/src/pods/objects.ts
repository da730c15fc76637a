// The fields of Kubernetes objects that etcdctl reads.

interface Metadata {
  readonly name: string;
  readonly namespace: string;
  readonly uid: string;
  readonly generation?: number;
  readonly deletionTimestamp?: string;
  readonly labels?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
  readonly ownerReferences?: readonly { readonly kind: string; readonly name: string; readonly controller?: boolean }[];
}

export interface VariableSource {
  readonly fieldRef?: { readonly fieldPath: string };
  readonly configMapKeyRef?: { readonly name: string; readonly key: string };
}

export interface Mount {
  readonly name: string;
  readonly mountPath: string;
  readonly subPath?: string;
  readonly subPathExpr?: string;
}

export interface Container {
  readonly name: string;
  readonly image: string;
  readonly command?: readonly string[];
  readonly args?: readonly string[];
  readonly env?: readonly { readonly name: string; readonly value?: string; readonly valueFrom?: VariableSource }[];
  readonly envFrom?: readonly {
    readonly prefix?: string;
    readonly configMapRef?: { readonly name: string };
    readonly secretRef?: { readonly name: string };
  }[];
  readonly ports?: readonly { readonly name?: string; readonly containerPort: number }[];
  readonly volumeMounts?: readonly Mount[];
  readonly securityContext?: object;
}

interface Cause {
  readonly reason?: string;
  readonly message?: string;
}

export interface ContainerStatus {
  readonly name: string;
  readonly restartCount: number;
  readonly state: { readonly running?: object; readonly waiting?: Cause; readonly terminated?: Cause };
}

export interface Pod {
  readonly metadata: Metadata;
  readonly spec: {
    readonly nodeName?: string;
    readonly subdomain?: string | undefined;
    readonly hostNetwork?: boolean;
    readonly containers: readonly Container[];
    readonly volumes?: readonly { readonly name: string; readonly persistentVolumeClaim?: object }[];
  };
  readonly status: {
    readonly observedGeneration?: number;
    readonly podIP?: string;
    readonly hostIP?: string;
    readonly conditions?: readonly { readonly type: string; readonly status: string }[];
    readonly containerStatuses?: readonly ContainerStatus[];
    readonly ephemeralContainerStatuses?: readonly ContainerStatus[];
  };
}

export interface StatefulSet {
  readonly metadata: Metadata;
  readonly spec: {
    readonly replicas: number;
    readonly serviceName?: string;
    readonly template: { readonly metadata?: Pick<Metadata, "labels" | "annotations">; readonly spec: Pod["spec"] };
    readonly ordinals?: { readonly start?: number };
    readonly podManagementPolicy?: string;
    readonly selector: { readonly matchLabels?: Readonly<Record<string, string>> };
    readonly updateStrategy?: { readonly type: string; readonly rollingUpdate?: { readonly partition?: number } };
  };
  readonly status: { readonly updateRevision?: string };
}

export const controllerOf = ({ metadata }: Pod | StatefulSet) =>
  metadata.ownerReferences?.find(({ controller }) => controller);

/** Returns the name of the StatefulSet that a pod belongs to. */
export function ownerOf(pod: Pod): string | undefined {
  const owner = controllerOf(pod);
  return owner?.kind === "StatefulSet" ? owner.name : undefined;
}

export const statusOf = (pod: Pod | undefined, container: string): ContainerStatus | undefined =>
  [...(pod?.status.containerStatuses ?? []), ...(pod?.status.ephemeralContainerStatuses ?? [])].find(
    ({ name }) => name === container,
  );

/** Returns why a container does not run, in the kubelet's words. */
export function causeOf(status: ContainerStatus | undefined): string {
  const { reason = "not started", message } = status?.state.waiting ?? status?.state.terminated ?? {};
  return message ? `${reason}: ${message}` : reason;
}
