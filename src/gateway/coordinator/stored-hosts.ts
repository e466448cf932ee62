import { type ControlStore, jsonValue, put } from '../../base/store/control-store.ts'
import { RpcError } from '../../base/errors.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { transactSteps } from '../../base/store/transact-steps.ts'
import { type Host, type HostChange, HOSTS_MAX, type SetHostOptions } from '../contract/gateway-admin.ts'
import { formatHost } from '../host-name.ts'
import { validateHost } from './host-rules.ts'
import type { DeployedBucket } from '../../base/services/buckets.ts'
import { withDenyEdits } from './deny-list.ts'

/** Store key prefix, followed by the hostname and path. */
export const HOSTS = 'gateway/hosts/'

export interface StoredHostsNeeds {
  store: ControlStore
  buckets?: { list(): DeployedBucket[]; onChange(listener: () => void): () => void }
}

/** The hosts of the cluster. */
export class StoredHosts {
  readonly #store: ControlStore
  readonly #buckets: StoredHostsNeeds['buckets']
  readonly #hosts = new Map<string, Host>()
  readonly #changes = new SerialQueue()
  readonly #onChange: () => void

  constructor({ store, buckets }: StoredHostsNeeds, onChange: () => void) {
    this.#store = store
    this.#buckets = buckets
    this.#onChange = onChange
  }

  /** Loads a previously stored host. */
  restore(key: string, host: Host): void {
    this.#hosts.set(key, host)
  }

  list(): Host[] {
    return [...this.#hosts.values()].sort((a, b) => (formatHost(a) < formatHost(b) ? -1 : 1))
  }

  get(requested: Pick<Host, 'name' | 'path'>): Host | undefined {
    return this.#hosts.get(formatHost(requested))
  }

  /** @see GatewayAdmin.setHost */
  set(
    { addDeny = [], removeDeny = [], ...change }: HostChange,
    { move = false, dryRun = false }: SetHostOptions = {},
  ): Promise<Host> {
    const key = formatHost(change)
    return this.#changes.run(async () => {
      const existing = this.#hosts.get(key)
      if (!existing && this.#hosts.size >= HOSTS_MAX) {
        throw new RpcError('P2P_GATEWAY_LIMIT', `Host limit reached: a cluster can have at most ${HOSTS_MAX} hosts`)
      }
      const host = withDenyEdits(changedHost(existing, change), { addDeny, removeDeny })
      validateHost(
        host,
        [...this.#hosts].flatMap(([other, each]) => (other === key ? [] : each)),
        this.#buckets?.list().some(({ service }) => service === host.service),
      )
      if (!move && existing?.service !== undefined && existing.service !== host.service) {
        const message = `${key} already routes to ${existing.service}. To move it: p2p hosts set ${key} --service ${host.service ?? 'NAME'}`
        throw new RpcError('P2P_GATEWAY_HOST_TAKEN', message, { host: key, service: existing.service })
      }
      if (dryRun) return host
      await put(this.#store, HOSTS + key, jsonValue(host))
      this.#hosts.set(key, host)
      this.#onChange()
      return host
    })
  }

  /** Replaces all stored hosts with the hosts that a gateway is serving. Used after a restore. */
  replaceAll(hosts: readonly Host[]): Promise<void> {
    return this.#changes.run(async () => {
      const next = new Map(hosts.map((host) => [formatHost(host), host]))
      const removed = [...this.#hosts.keys()].filter((key) => !next.has(key))
      await transactSteps(this.#store, [
        ...[...next].map(([key, host]) => ({
          operations: [{ type: 'put' as const, key: HOSTS + key, value: jsonValue(host) }],
        })),
        ...removed.map((key) => ({ operations: [{ type: 'delete' as const, key: HOSTS + key }] })),
      ])
      this.#hosts.clear()
      for (const [key, host] of next) this.#hosts.set(key, host)
    })
  }

  /** @returns false if the host did not exist */
  remove(host: Pick<Host, 'name' | 'path'>): Promise<boolean> {
    const key = formatHost(host)
    return this.#changes.run(async () => {
      if (!this.#hosts.has(key)) return false
      await this.#store.transact({ operations: [{ type: 'delete', key: HOSTS + key }] })
      this.#hosts.delete(key)
      this.#onChange()
      return true
    })
  }
}

/** @throws {RpcError} P2P_GATEWAY_HOST_INVALID */
function changedHost(existing: Host | undefined, { settings = {}, ...change }: HostChange): Host {
  const { service: _, redirect: __, project, ...rest } = { ...existing, ...change }
  const { service, redirect } = (change.service ?? change.redirect) === undefined ? (existing ?? {}) : change
  if ((service ?? redirect) === undefined) {
    const name = formatHost(change)
    const message = `${name} does not route to a service yet. Set one: p2p hosts set ${name} --service NAME`
    throw new RpcError('P2P_GATEWAY_HOST_INVALID', message, { host: name })
  }

  // The file that has set these rules could no longer remove them.
  if (existing && existing.service !== service) delete rest.fileRules

  const retained = Object.entries({ ...rest, ...settings }).filter(([, value]) => value !== null)
  return {
    ...(Object.fromEntries(retained) as typeof rest),
    ...(service === undefined ? { redirect, ...(project !== undefined && { project }) } : { service }),
  } as Host
}
