/** Metric values. Updates are cheap; metric families are built only when a monitoring system scrapes them. */

export interface Sample {
  /** Appended to the family's name: `_bucket`, `_sum` or `_count`. */
  readonly suffix?: string;
  readonly labels?: Readonly<Record<string, string>>;
  readonly value: number;
}

export interface Family {
  readonly name: string;
  readonly help: string;
  readonly type: "counter" | "gauge" | "histogram";
  readonly samples: readonly Sample[];
}

export function counter(name: string, help: string, value: number): Family {
  return { name, help, type: "counter", samples: [{ value }] };
}

export function gauge(name: string, help: string, value: number): Family {
  return { name, help, type: "gauge", samples: [{ value: Number.isFinite(value) ? value : 0 }] };
}

/** Returns `count` upper bounds of histogram buckets, each `factor` times the previous one. */
export function exponentialBounds(start: number, factor: number, count: number): readonly number[] {
  return Array.from({ length: count }, (_, i) => start * factor ** i);
}

/** etcd's usual buckets for durations in seconds: from 1 ms to 8 s. */
export const DURATION_BOUNDS = exponentialBounds(0.001, 2, 14);

export class Histogram {
  readonly #bounds: readonly number[];
  readonly #buckets: Float64Array;
  #sum = 0;
  #count = 0;

  constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
    this.#buckets = new Float64Array(bounds.length);
  }

  observe(value: number): void {
    this.#sum += value;
    this.#count++;
    // Search from the smallest bucket, because most values are small.
    const bounds = this.#bounds;
    for (let i = 0; i < bounds.length; i++) {
      if (value <= (bounds[i] as number)) {
        this.#buckets[i] = (this.#buckets[i] as number) + 1;
        return;
      }
    }
  }

  samples(labels: Readonly<Record<string, string>> = {}): Sample[] {
    const samples: Sample[] = [];
    let below = 0;
    this.#bounds.forEach((bound, i) => {
      below += this.#buckets[i] as number;
      samples.push({ suffix: "_bucket", labels: { ...labels, le: String(bound) }, value: below });
    });
    samples.push({ suffix: "_bucket", labels: { ...labels, le: "+Inf" }, value: this.#count });
    samples.push({ suffix: "_sum", labels, value: this.#sum }, { suffix: "_count", labels, value: this.#count });
    return samples;
  }

  family(name: string, help: string): Family {
    return { name, help, type: "histogram", samples: this.samples() };
  }
}

/** Counters or gauges by label set. */
export class LabelledValues {
  readonly #values = new Map<string, { readonly labels: Readonly<Record<string, string>>; value: number }>();

  add(labels: Readonly<Record<string, string>>, amount = 1): void {
    this.#at(labels).value += amount;
  }

  set(labels: Readonly<Record<string, string>>, value: number): void {
    this.#at(labels).value = value;
  }

  #at(labels: Readonly<Record<string, string>>) {
    const key = Object.values(labels).join("\0");
    let entry = this.#values.get(key);
    if (!entry) {
      entry = { labels, value: 0 };
      this.#values.set(key, entry);
    }
    return entry;
  }

  family(type: "counter" | "gauge", name: string, help: string): Family {
    return { name, help, type, samples: [...this.#values.values()] };
  }
}

/** Histograms by label set. */
export class LabelledHistograms {
  readonly #bounds: readonly number[];
  readonly #histograms = new Map<string, { readonly labels: Readonly<Record<string, string>>; histogram: Histogram }>();

  constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
  }

  observe(labels: Readonly<Record<string, string>>, value: number): void {
    this.at(labels).observe(value);
  }

  /** Returns the histogram of a label set; callers that observe often keep it instead of looking it up each time. */
  at(labels: Readonly<Record<string, string>>): Histogram {
    const key = Object.values(labels).join("\0");
    let entry = this.#histograms.get(key);
    if (!entry) {
      entry = { labels, histogram: new Histogram(this.#bounds) };
      this.#histograms.set(key, entry);
    }
    return entry.histogram;
  }

  family(name: string, help: string): Family {
    const samples = [...this.#histograms.values()].flatMap(({ labels, histogram }) => histogram.samples(labels));
    return { name, help, type: "histogram", samples };
  }
}

/** Metrics of one member. Each module declares its own in its `metrics.ts`. */
export class Registry {
  readonly #collectors: (() => readonly Family[])[] = [];

  /** Adds families whose values are read at each scrape. */
  collect(families: () => readonly Family[]): void {
    this.#collectors.push(families);
  }

  /** Declares a counter, and returns the function that adds 1 to it. */
  counter(name: string, help: string): () => void {
    let value = 0;
    this.collect(() => [counter(name, help, value)]);
    return () => {
      value++;
    };
  }

  /** Declares a gauge that is 0 or 1, and returns the function that sets it. */
  flag(name: string, help: string): (isSet: boolean) => void {
    let value = 0;
    this.collect(() => [gauge(name, help, value)]);
    return (isSet) => {
      value = isSet ? 1 : 0;
    };
  }

  /** Declares a histogram in seconds, and returns the function that adds a duration in milliseconds. */
  duration(name: string, help: string, bounds = DURATION_BOUNDS): (durationMs: number) => void {
    const histogram = new Histogram(bounds);
    this.collect(() => [histogram.family(name, help)]);
    return (durationMs) => histogram.observe(durationMs / 1000);
  }

  labelled(type: "counter" | "gauge", name: string, help: string): LabelledValues {
    const values = new LabelledValues();
    this.collect(() => [values.family(type, name, help)]);
    return values;
  }

  histograms(name: string, help: string, bounds: readonly number[]): LabelledHistograms {
    const histograms = new LabelledHistograms(bounds);
    this.collect(() => [histograms.family(name, help)]);
    return histograms;
  }

  families(): Family[] {
    return this.#collectors.flatMap((families) => families());
  }
}

export const METRICS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8";

const escapeLabel = (text: string) => text.replace(/[\\"]/g, "\\$&").replaceAll("\n", "\\n");

/** Formats families in Prometheus's text format. As in etcd, a family without samples is omitted. */
export function formatFamilies(families: readonly Family[]): string {
  let text = "";
  for (const { name, help, type, samples } of families) {
    if (samples.length > 0) text += `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
    for (const { suffix = "", labels = {}, value } of samples) {
      const pairs = Object.entries(labels).map(([label, content]) => `${label}="${escapeLabel(content)}"`);
      text += `${name}${suffix}${pairs.length > 0 ? `{${pairs.join(",")}}` : ""} ${value}\n`;
    }
  }
  return text;
}
