import { hash } from 'node:crypto'
import { Semaphore } from '../../base/async/semaphore.ts'
import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import { type Clock, DAY_MS } from '../../base/time.ts'
import { Records } from '../../deploy/coordinator/records.ts'
import { hasDigest, type LookupResult, type UsedImage } from '../plan/compare-images.ts'
import type { RegistryAnswer, RegistryQuestion } from './ask-registry.ts'
import { imageKey } from './inventory.ts'

const IMAGES_PREFIX = 'deploy/update-check/images/'
const NODE_KEY = 'deploy/update-check/node'
const CHECK_EVERY_MS = 7 * DAY_MS
const RETRY_AFTER_MS = DAY_MS
const VALID_MS = 2 * CHECK_EVERY_MS
const CONCURRENT_LOOKUPS = 8
const NOT_CHECKED = { failure: 'It has not been checked recently. Run p2p outdated' }

export interface CheckNeeds {
  clock: Clock
  store: ControlStore
  /** Returns the Docker configuration with which a project's pushes pull. */
  loginsOf: (project: string) => string | undefined
  askRegistry: (question: RegistryQuestion, signal: AbortSignal) => Promise<RegistryAnswer>
  lookUpNodejsVersions: (signal: AbortSignal) => Promise<LookupResult<string[]>>
}

/** An image as one project uses it. Projects have their own logins, so they do not share stored answers. */
export interface WantedImage extends Pick<UsedImage, 'name' | 'platform'> {
  project: string | undefined
}

export type Dated<Answer> = Answer & { atMs?: number }

/** Asks registries, and stores their answers, so that a new leader need not ask again. */
export class UpdateChecks {
  readonly #needs: CheckNeeds
  readonly #images: Records<Dated<RegistryAnswer> & { key: string }>
  readonly #lookups = new Semaphore(CONCURRENT_LOOKUPS)
  #node: Dated<LookupResult<string[]>> | undefined
  #checkingNode: Promise<void> | undefined

  constructor(needs: CheckNeeds) {
    this.#needs = needs
    this.#images = new Records(needs.store, IMAGES_PREFIX)
  }

  async load(): Promise<void> {
    await this.#images.load()
    this.#node = await getJson(this.#needs.store, NODE_KEY)
  }

  /** Whether anything has ever been checked. */
  get hasAnswers(): boolean {
    return this.#node !== undefined || this.#images.all().length > 0
  }

  image(wanted: WantedImage): Dated<RegistryAnswer> {
    return this.#unlessExpired(this.#images.get(keyOf(wanted)))
  }

  nodejsVersions(): Dated<LookupResult<string[]>> {
    return this.#unlessExpired(this.#node)
  }

  isDue(answer: Dated<LookupResult<unknown>>): boolean {
    const ageMs = this.#needs.clock.wallMs() - (answer.atMs ?? -Infinity)
    return ageMs >= ('failure' in answer ? RETRY_AFTER_MS : CHECK_EVERY_MS)
  }

  /** Registries limit their requests, so projects with the same image and logins share one. */
  async checkImages(images: readonly WantedImage[], mayReachPrivate: boolean, signal: AbortSignal): Promise<void> {
    const { clock, loginsOf, askRegistry } = this.#needs
    const distinct = new Map(images.filter((image) => !hasDigest(image)).map((image) => [keyOf(image), image]))
    const answers = new Map<string, Promise<RegistryAnswer>>()

    const check = async (key: string, { project, name, platform }: WantedImage): Promise<void> => {
      const stored = this.#images.get(key)
      const wasPrivate = stored?.isPrivate === true
      const earlier =
        stored?.digests && 'found' in stored ? { digests: stored.digests, found: stored.found } : undefined
      const logins = project === undefined ? undefined : loginsOf(project)
      const question = { name, platform, logins, earlier, mayReachPrivate: mayReachPrivate || wasPrivate }
      const questionId = JSON.stringify(question)
      const asking = answers.get(questionId) ?? askRegistry(question, signal)
      answers.set(questionId, asking)

      const answer = await asking
      signal.throwIfAborted()
      await this.#images.set(key, { ...answer, key, isPrivate: answer.isPrivate ?? wasPrivate, atMs: clock.wallMs() })
    }

    // The workers share one iterator, so a large check queues only a few lookups ahead of another caller's.
    const pending = distinct.entries()
    const work = async (): Promise<void> => {
      for (const [key, image] of pending) await this.#lookups.run(() => check(key, image))
    }
    await Promise.all(Array.from({ length: CONCURRENT_LOOKUPS }, work))
  }

  checkNode(signal: AbortSignal): Promise<void> {
    const { clock, store, lookUpNodejsVersions } = this.#needs
    const check = async (): Promise<void> => {
      const answer = await lookUpNodejsVersions(signal)
      signal.throwIfAborted()
      this.#node = { ...answer, atMs: clock.wallMs() }
      await put(store, NODE_KEY, jsonValue(this.#node))
    }
    this.#checkingNode ??= check().finally(() => (this.#checkingNode = undefined))
    return this.#checkingNode
  }

  /** Deletes the answers for projects and images that were no longer in use at the given time. */
  async keepOnly(images: readonly WantedImage[], listedAtMs: number): Promise<void> {
    const kept = new Set(images.map(keyOf))
    for (const { key, atMs = 0 } of this.#images.all())
      if (!kept.has(key) && atMs < listedAtMs) await this.#images.delete(key)
  }

  #unlessExpired<Answer extends { atMs?: number }>(answer: Answer | undefined): Answer | typeof NOT_CHECKED {
    return answer && this.#needs.clock.wallMs() - (answer.atMs ?? 0) < VALID_MS ? answer : NOT_CHECKED
  }
}

function keyOf(image: WantedImage): string {
  return hash('sha256', `${image.project ?? ''} ${imageKey(image)}`)
}
