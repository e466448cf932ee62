import type { Component } from '../../base/component.ts'
import { type ControlStore, jsonValue, parseJsonValue } from '../../base/store/control-store.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { transactSteps } from '../../base/store/transact-steps.ts'
import type { MemberRevocations } from '../../network/index.ts'

/** Serials are grouped into pages by their first two digits, so that adding a serial rewrites only one small page. */
const PAGES = 'certs/revoked/'
const RETRY_MS = 5_000

/** Loads the revoked serials that this worker saved before it last exited. */
export async function loadRevocations(store: ControlStore): Promise<string[]> {
  const pages = await store.range(PAGES)
  return pages.flatMap(({ value }) => parseJsonValue(value) as string[])
}

export interface RevocationSaverNeeds {
  store: ControlStore
  clock: Clock
  revocations: MemberRevocations
  log: Logger
}

/** Saves revocations, so that a worker that starts while no coordinator is reachable still rejects revoked certificates. */
export function createRevocationSaver({ store, clock, revocations, log }: RevocationSaverNeeds): Component {
  const saved = new Set(revocations.serials())
  let unsubscribe: (() => void) | undefined
  let retry: Timer | undefined
  let last: Promise<unknown> = Promise.resolve()

  async function save(): Promise<void> {
    const pages = Map.groupBy(revocations.serials(), (serial) => serial.slice(0, 2))
    const changed = [...pages].filter(([, serials]) => serials.some((serial) => !saved.has(serial)))
    const steps = changed.map(([page, serials]) => ({
      operations: [{ type: 'put' as const, key: PAGES + page, value: jsonValue(serials) }],
      onDurable: () => serials.forEach((serial) => saved.add(serial)),
    }))
    await transactSteps(store, steps)
  }

  /** Retries until the write succeeds. The revocations are in effect in the meantime. */
  function saveSoon(): void {
    last = last.then(save).then(
      () => {
        retry?.cancel()
        retry = undefined
      },
      (error: unknown) => {
        if (retry) retry.cancel()
        else log.error('Failed to save revocations', { error })
        retry = clock.after(RETRY_MS, saveSoon)
      },
    )
  }

  return {
    name: 'kept revocations',
    async start() {
      unsubscribe = revocations.onChange(saveSoon)
    },
    async stop() {
      unsubscribe?.()
      await last
      retry?.cancel()
    },
  }
}
