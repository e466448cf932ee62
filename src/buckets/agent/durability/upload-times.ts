import { hash } from 'node:crypto'
import type { Clock } from '../../../base/time.ts'
import type { AgentState } from '../../../deploy/agent/agent-state.ts'

const UPLOADS_MAX = 10_000

interface StoredUploadsNeeds {
  clock: Clock
  state: Pick<AgentState, 'uploadTimes' | 'saveUploadTime'>
}

/**
 * Stores when the latest multipart uploads of a bucket were completed. Garage dates such an object from the start of its upload, so a restore
 * to a time in between would bring back an object that did not exist yet. The next backup stores these times.
 */
export class UploadTimes {
  readonly #needs: StoredUploadsNeeds
  readonly #service: string

  constructor(needs: StoredUploadsNeeds, service: string) {
    this.#needs = needs
    this.#service = service
  }

  /** Resolves when the time is on disk. */
  noteCompleted(key: string): Promise<void> {
    const { clock, state } = this.#needs
    return state.saveUploadTime(this.#service, idOf(key), clock.wallMs(), UPLOADS_MAX)
  }

  completedMsOf(key: string): number | undefined {
    return this.#needs.state.uploadTimes(this.#service).get(idOf(key))
  }
}

/** An object's key can be longer than the name of an entry in the vault. */
function idOf(key: string): string {
  return hash('sha256', key).slice(0, 32)
}
