/**
 * Lets concurrent callers share runs of `work`, such as a sync to disk. Each caller gets the outcome of a run that began after its call.
 * At most one run is in progress, and one more is waiting.
 */
export function groupCommit(work: () => Promise<void>): () => Promise<void> {
  let latest: Promise<void> = Promise.resolve()
  let waiting: Promise<void> | undefined

  const begin = (): Promise<void> => {
    waiting = undefined
    return work()
  }
  return () => {
    waiting ??= latest.then(begin, begin)
    latest = waiting
    return waiting
  }
}
