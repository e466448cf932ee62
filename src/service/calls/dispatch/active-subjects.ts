import { RpcError } from '../../../base/errors.ts'
import { type Subject, SUBJECT_FIELDS } from '../../../base/cluster/identity.ts'

/**
 * Tracks the subjects (end users) whose calls a service's process is currently handling. Without the `subject` permission, the service may
 * make calls and publish events only on behalf of those users. It therefore cannot invent a subject, or reuse a subject after the call has
 * finished.
 */
export class ActiveSubjects {
  readonly #service: string
  readonly #mayChoose: boolean
  readonly #running = new Map<string, number>()

  /** @param mayChoose whether the service has the `subject` permission */
  constructor(service: string, mayChoose: boolean) {
    this.#service = service
    this.#mayChoose = mayChoose
  }

  /**
   * Called when a call or event is sent to the service.
   * @returns a function that releases the subject; undefined if there is nothing to track
   */
  lend(subject: Subject | undefined): (() => void) | undefined {
    if (!subject || this.#mayChoose) return undefined
    const key = keyOf(subject)
    this.#running.set(key, (this.#running.get(key) ?? 0) + 1)
    return () => {
      const left = (this.#running.get(key) ?? 1) - 1
      if (left === 0) this.#running.delete(key)
      else this.#running.set(key, left)
    }
  }

  /** @throws {RpcError} P2P_RPC_ACCESS_DENIED if the service is not handling a call for this subject */
  check(subject: Subject | undefined): void {
    if (!subject || this.#mayChoose || this.#running.has(keyOf(subject))) return
    const subjects = SUBJECT_FIELDS.flatMap((field) =>
      subject[field] === undefined ? [] : [`${field} ${subject[field]}`],
    )
    const message = `Service ${this.#service} may not call on behalf of ${subjects.join(', ')}: it is not handling a call for that subject (end user). To let the service choose any subject, set "permissions": { "subject": true }`
    throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { service: this.#service })
  }
}

function keyOf(subject: Subject): string {
  return JSON.stringify(SUBJECT_FIELDS.map((field) => subject[field]))
}
