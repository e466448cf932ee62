import { isServiceName } from '../../base/services/service-name.ts'
import { basename } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import type { ServiceSpec } from '../service-spec.ts'
import type { InstancePool } from './instance-pool.ts'

/** The pools of a node by name. A service folder that loses a name conflict is listed as `NAME@FOLDER`. */
export class PoolTable {
  readonly #pools = new Map<string, InstancePool>()
  readonly #isBuiltin: (name: string) => boolean

  constructor(isBuiltin: (name: string) => boolean) {
    this.#isBuiltin = isBuiltin
  }

  get(name: string): InstancePool | undefined {
    return this.#pools.get(name)
  }

  all(): InstancePool[] {
    return [...this.#pools.values()]
  }

  /** Returns the name for a new pool. */
  nameFor({ name, folder }: ServiceSpec): string {
    return this.#pools.has(name) || this.#isBuiltin(name) ? `${name}@${basename(folder)}` : name
  }

  add(pool: InstancePool): void {
    this.#pools.set(pool.name, pool)
  }

  /** Does nothing if another pool has taken the name. */
  delete(pool: InstancePool): void {
    if (this.#pools.get(pool.name) === pool) this.#pools.delete(pool.name)
  }

  /**
   * Assigns a service name to a pool. A deployed service takes precedence over a service folder. If two folders claim the same name, the
   * folder that sorts first wins, regardless of which was loaded first.
   */
  claim(pool: InstancePool, name: string): void {
    if (!isServiceName(name)) {
      const message = `invalid service name "${name}": expected 1 to 63 letters, digits, "_" or "-", starting with a letter`
      throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
    }
    const holder = this.#pools.get(name)
    if (this.#isBuiltin(name)) throw nameTaken(name, 'a built-in service')
    if (holder && holder !== pool) {
      if (holder.origin === 'deployed') throw this.#renameOnConflict(pool, name, 'a deployed service')
      const ownFolder = basename(pool.folder ?? '')
      const other = basename(holder.folder ?? '')
      if (other < ownFolder) throw this.#renameOnConflict(pool, name, `the service in folder ${other}`)
      holder.refuse(nameTaken(name, `the service in folder ${ownFolder}`).message)
      this.#rename(holder, `${name}@${other}`)
    }
    this.#rename(pool, name)
  }

  #renameOnConflict(pool: InstancePool, name: string, holder: string): RpcError {
    this.#rename(pool, `${name}@${basename(pool.folder ?? '')}`)
    return nameTaken(name, holder)
  }

  #rename(pool: InstancePool, name: string): void {
    this.delete(pool)
    pool.rename(name)
    this.#pools.set(name, pool)
  }
}

export function nameTaken(name: string, holder: string): RpcError {
  const message = `the name ${name} is already used by ${holder}. Rename one of the two services`
  return new RpcError('P2P_SERVICE_LOAD_FAILED', message, { service: name })
}
