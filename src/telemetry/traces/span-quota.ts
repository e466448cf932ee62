/** Spans of one method or topic in a trace, on each node. A loop thus leaves room for its caller, whose span ends last. */
const OF_NAME_MAX = { succeeded: 100, failed: 20 }
const OF_PROJECT_MAX = 1_000

/** Limits the spans of one trace. Each project has its own quota, so it cannot displace the steps of another. */
export class SpanQuota {
  readonly #counts = new Map<string, number>()

  usedBy(project: string): number {
    return this.#counts.get(project) ?? 0
  }

  /** Ends a project's quota early. */
  useUp(project: string): void {
    this.#counts.set(project, OF_PROJECT_MAX)
  }

  /** @returns how many such spans the trace may still have, including this one */
  take(project: string, kind: string, name: string, hasFailed: boolean): number {
    const ofProject = this.usedBy(project)
    if (ofProject >= OF_PROJECT_MAX) return 0

    const outcome = hasFailed ? 'failed' : 'succeeded'
    const key = `${project} ${kind} ${outcome} ${name}`
    const ofName = this.#counts.get(key) ?? 0
    const left = Math.min(OF_NAME_MAX[outcome] - ofName, OF_PROJECT_MAX - ofProject)
    if (left === 0) return 0

    this.#counts.set(key, ofName + 1).set(project, ofProject + 1)
    return left
  }
}
