import { dirname } from 'node:path'
import { type ControlStore, jsonValue, parseJsonValue } from '../base/store/control-store.ts'
import { messageOf } from '../base/errors.ts'
import type { Files } from '../base/files.ts'
import { transactSteps } from '../base/store/transact-steps.ts'
import type { GatewayPlan, HostCertificate } from './contract/gateway-admin.ts'
import { largeJsonWrites, readLargeJson } from '../deploy/index.ts'

const PLAN = 'gateway/plan/main'
/** Certificates are stored separately from the rest of the plan, because together they may exceed the value size limit. */
const CERTIFICATES = 'gateway/plan/certificates/'

export interface PlanStoreNeeds {
  store: ControlStore
  files: Pick<Files, 'open' | 'facts' | 'removeTree' | 'syncDirectory'>
  /** Path of the file that marks the stored plan as outdated. The file is empty, so it can usually be created even on a full disk. */
  outdatedPlanPath: string
}

/** Stores a gateway's plan, so that the gateway can start while the coordinator is down. */
export class PlanStore {
  readonly #needs: PlanStoreNeeds
  #storedRules = rulesOf(undefined)
  #isMarked = false

  constructor(needs: PlanStoreNeeds) {
    this.#needs = needs
  }

  /** @returns the stored plan, and whether the gateway has since had other rules that it could not store */
  async load(): Promise<{ plan: GatewayPlan | undefined; isOutdated: boolean }> {
    const { store, files, outdatedPlanPath } = this.#needs
    const rest = await readLargeJson<Omit<GatewayPlan, 'certificates'>>(store, PLAN)
    const entries = await store.range(CERTIFICATES)
    const plan = rest && { ...rest, certificates: entries.map(({ value }) => parseJsonValue(value) as HostCertificate) }
    this.#storedRules = rulesOf(plan)
    this.#isMarked = (await files.facts(outdatedPlanPath)) !== undefined
    return { plan, isOutdated: plan !== undefined && this.#isMarked }
  }

  /**
   * Stores the plan, or deletes the stored plan. If that fails and the rules differ, marks the stored plan as outdated.
   * @returns why the plan was not stored, and what a restart would do. Never rejects.
   */
  async save(plan: GatewayPlan | undefined): Promise<string | undefined> {
    try {
      await this.#write(plan)
      this.#storedRules = rulesOf(plan)
      await this.#unmark()
      return undefined
    } catch (error) {
      const reason = messageOf(error).replace(/\.$/, '')
      if (!this.#isMarked && rulesOf(plan) === this.#storedRules) return reason
      return this.#mark().then(
        () => `${reason}. After a restart, it accepts no requests until it reaches the coordinator`,
        () => `${reason}. After a restart, it may apply its earlier access rules until it reaches the coordinator`,
      )
    }
  }

  async #write(plan: GatewayPlan | undefined): Promise<void> {
    const { store } = this.#needs
    const { certificates = [], ...rest } = plan ?? {}
    const names = new Set(certificates.map(({ name }) => CERTIFICATES + name))
    const stored = new Map((await store.range(CERTIFICATES)).map(({ key, value }) => [key, value]))
    const stale = [...stored.keys()].filter((key) => !names.has(key))
    const changed = certificates
      .map((each) => ({ type: 'put' as const, key: CERTIFICATES + each.name, value: jsonValue(each) }))
      .filter(({ key, value }) => Buffer.compare(value, stored.get(key) ?? new Uint8Array()) !== 0)

    await transactSteps(store, [
      ...changed.map((write) => ({ operations: [write] })),
      { operations: await largeJsonWrites(store, PLAN, plan && rest) },
      ...stale.map((key) => ({ operations: [{ type: 'delete' as const, key }] })),
    ])
  }

  async #mark(): Promise<void> {
    const { files, outdatedPlanPath } = this.#needs
    await (await files.open(outdatedPlanPath, 'rw')).close()
    this.#isMarked = true
    await files.syncDirectory(dirname(outdatedPlanPath))
  }

  async #unmark(): Promise<void> {
    const { files, outdatedPlanPath } = this.#needs
    if (!this.#isMarked) return
    await files.removeTree(outdatedPlanPath)
    await files.syncDirectory(dirname(outdatedPlanPath))
    this.#isMarked = false
  }
}

/** Returns the parts of a plan that decide who may reach what. The other parts change with every delivery. */
function rulesOf(plan: GatewayPlan | undefined): string {
  return JSON.stringify([plan?.gateway, plan?.hosts, plan?.guardedHosts, plan?.newerHosts, plan?.bucketHosts])
}
