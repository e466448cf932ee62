import { type ControlStore, getJson, jsonValue } from '../../base/store/control-store.ts'
import { RpcError } from '../../base/errors.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { Clock } from '../../base/time.ts'
import type { ExternalHosts } from '../../base/net/external-hosts.ts'
import type { TargetRequest } from '../contract/alert-schemas.ts'
import type { StoredTarget } from '../contract/alert-targets.ts'
import type { AlertSender } from './send/alert-sender.ts'
import { createWebhook } from './send/webhook.ts'
import { formatOf } from './send/webhook-formats.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'
import { limitRefusal, type LimitUse } from '../../base/cluster/limit-use.ts'

const KEY = 'alerts/targets'
export const PROJECT_TARGETS_KEY = 'alerts/project-targets'
const TARGETS_MAX = { cluster: 16, project: 4 }
const TARGET_BYTES = 1_000

export interface StoredTargetsNeeds {
  clock: Clock
  store: ControlStore
  /** The targets of the config file. */
  senders: readonly AlertSender[]
  /** Signs the requests to stored targets. */
  webhookSecret?: string | undefined
  /** Required for the targets of projects. */
  external?: ExternalHosts
}

export async function readStoredTargets(store: ControlStore, key = KEY): Promise<StoredTarget[]> {
  return (await getJson<StoredTarget[]>(store, key)) ?? []
}

/** The notification targets that users have added, which the encrypted control store holds. */
export class StoredTargets {
  readonly #needs: StoredTargetsNeeds
  readonly #key: string
  readonly #queue = new SerialQueue()
  #senders = new Map<StoredTarget, AlertSender>()

  constructor(needs: StoredTargetsNeeds, key = KEY) {
    this.#needs = needs
    this.#key = key
  }

  /** Includes the targets of the config file. */
  get senders(): AlertSender[] {
    return [...this.#needs.senders, ...this.#senders.values()]
  }

  limitUse(): LimitUse {
    return { limit: CLUSTER_LIMITS.alertTargets, used: this.#targets.reduce((sum, each) => sum + sizeOf(each), 0) }
  }

  async load(): Promise<void> {
    this.#use(await readStoredTargets(this.#needs.store, this.#key))
  }

  /**
   * Adds a target. If one has the same name, or else the same URL, changes that one and keeps the settings that are omitted.
   * @throws {RpcError} P2P_RPC_INVALID_PARAMS
   */
  add(request: TargetRequest & { isExternal?: true }): Promise<StoredTarget> {
    return this.#queue.run(async () => {
      const { url, project, isExternal } = request
      const prefix = project === undefined ? '' : `${project}/`
      const named = request.name && prefix + request.name
      const all = this.#targets
      const own = all.filter((each) => each.project === project)
      const earlier = own.find(({ name }) => name === named) ?? own.find((each) => each.url === url)
      const isSameHost = earlier && new URL(earlier.url).host === new URL(url).host
      const format = request.format ?? (isSameHost ? earlier.format : formatOf(url))
      const name = named ?? earlier?.name ?? this.#freeName(prefix + format)
      this.#refuseConfigured(name)
      if (format === 'ntfy' && !/\/[\w-]{1,64}$/.test(new URL(url).pathname))
        throw invalid('An ntfy URL must end with its topic, as in https://ntfy.sh/TOPIC')
      const countMax = TARGETS_MAX[project === undefined ? 'cluster' : 'project']
      if (!earlier && own.length >= countMax)
        throw invalid(`Too many targets: the limit is ${countMax}. Remove one with: p2p alerts remove NAME`)
      const target = {
        name,
        url,
        format,
        severity: request.severity ?? earlier?.severity ?? 'warning',
        ...(project !== undefined && { project }),
        ...(isExternal && { isExternal }),
      }
      const refusal = limitRefusal(this.limitUse(), [[project, sizeOf(target) - (earlier ? sizeOf(earlier) : 0)]])
      if (refusal !== undefined) throw invalid(refusal)

      await this.#save([...all.filter((each) => each !== earlier), target])
      return target
    })
  }

  /** @returns false if there is no such target @throws {RpcError} P2P_RPC_INVALID_PARAMS if it is in the config file */
  remove(name: string): Promise<boolean> {
    return this.#queue.run(() => {
      this.#refuseConfigured(name)
      return this.#save(this.#targets.filter((each) => each.name !== name))
    })
  }

  /** @returns whether anything changed */
  replace(targets: readonly StoredTarget[]): Promise<boolean> {
    return this.#queue.run(() => this.#save(targets))
  }

  get #targets(): StoredTarget[] {
    return [...this.#senders.keys()]
  }

  async #save(targets: readonly StoredTarget[]): Promise<boolean> {
    if (JSON.stringify(targets) === JSON.stringify(this.#targets)) return false
    await this.#needs.store.transact({ operations: [{ type: 'put', key: this.#key, value: jsonValue(targets) }] })
    this.#use(targets)
    return true
  }

  #use(targets: readonly StoredTarget[]): void {
    const senderOf = ({ name, url, format, severity, project, isExternal }: StoredTarget): AlertSender => ({
      ...createWebhook(this.#needs, {
        url,
        format,
        secret: this.#needs.webhookSecret,
        external: isExternal && this.#needs.external,
      }),
      name,
      settings: { format, severity, host: new URL(url).host, ...(project !== undefined && { project }) },
    })
    this.#senders = new Map(targets.map((target) => [target, this.#senders.get(target) ?? senderOf(target)]))
  }

  #freeName(format: string, number = 1): string {
    const name = number === 1 ? format : `${format}-${number}`
    return this.senders.some((each) => each.name === name) ? this.#freeName(format, number + 1) : name
  }

  #refuseConfigured(name: string): void {
    if (this.#needs.senders.some((each) => each.name === name))
      throw invalid(`The target "${name}" comes from "alerts" in the coordinators' config files. Change it there`)
  }
}

function invalid(message: string): RpcError {
  return new RpcError('P2P_RPC_INVALID_PARAMS', message)
}

function sizeOf(target: StoredTarget): number {
  return Math.ceil(Buffer.byteLength(JSON.stringify(target)) / TARGET_BYTES)
}
