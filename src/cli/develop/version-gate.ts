import { EventEmitter, once } from 'node:events'
import type { ServiceSpec } from '../../runtime/index.ts'

/**
 * The node remembers the deployments of the previous run, and would start them before the file has been read again. This holds back those
 * that are about to be replaced or removed, so that nothing starts twice, or before its migration.
 */
export class VersionGate {
  readonly #changes = new EventEmitter().setMaxListeners(0)
  #expected: ReadonlySet<string> = new Set()
  /** The services whose new version has begun to start. If that fails, the rollout needs the earlier one. */
  readonly #started = new Set<string>()
  #isOpen = false

  /** @throws the abort reason */
  async admit(
    { name, instances }: Pick<ServiceSpec, 'name' | 'instances'>,
    digest: string,
    signal: AbortSignal,
  ): Promise<void> {
    while (!this.#isOpen && !this.#expected.has(digest) && !this.#started.has(name))
      await once(this.#changes, 'change', { signal })

    // A release command has no instances.
    if (instances > 0) this.#started.add(name)
  }

  /** @param digests the bundles of this run */
  expect(digests: readonly string[]): void {
    this.#expected = new Set(digests)
    this.#changes.emit('change')
  }

  /** Call it when the first deploy has ended. */
  open(): void {
    this.#isOpen = true
    this.#changes.emit('change')
  }
}
