/**
 * Like `Promise.all` of a `map`, with at most `atOnceMax` calls under way. Use it wherever the data decides the number
 * of calls: a member slows down for all its clients if it gets thousands of them at once.
 * After a failure it starts no further call, and rejects once those under way have ended.
 */
export async function mapBounded<T, R>(
  items: readonly T[],
  atOnceMax: number,
  map: (item: T) => Promise<R>,
): Promise<R[]> {
  const results = new Array<R>(items.length);
  const waiting = items.entries();
  const errors: unknown[] = [];
  const work = async (): Promise<void> => {
    try {
      for (const [at, item] of waiting) {
        if (errors.length > 0) return;
        results[at] = await map(item);
      }
    } catch (error) {
      errors.push(error);
    }
  };

  await Promise.all(Array.from({ length: Math.min(atOnceMax, items.length) }, work));
  if (errors.length > 0) throw errors[0];
  return results;
}
